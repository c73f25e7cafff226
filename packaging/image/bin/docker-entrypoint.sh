#!/bin/sh
# Runs the NameServer, the controller or any other command, as the entry point of apache/rocketmq does.
case ${NODE_ROLE:-nameserver} in
  nameserver | controller) ;;
  *)
    echo "NODE_ROLE=$NODE_ROLE: this image has only the NameServer and the controller; use apache/rocketmq for a $NODE_ROLE" >&2
    exit 1
    ;;
esac
# options without a program are for the NameServer
case $1 in
  -*) set -- nameserver "$@" ;;
esac
if [ "${NODE_ROLE:-$1}" = controller ]; then
  shift
  exec ./mqcontroller "$@"
fi
if [ "$1" = nameserver ] || [ -n "$NODE_ROLE" ]; then
  shift
  exec ./mqnamesrv "$@"
fi
exec "$@"
