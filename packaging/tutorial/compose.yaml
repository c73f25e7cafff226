# The cluster of docs/tutorial.md: this NameServer, a broker of Apache RocketMQ, and a container to run `mqadmin` in.
services:
  namesrv:
    # The tutorial's first step builds this image.
    image: localhost/namesrv
    environment:
      # By default, the status page listens on the container's own loopback address, which cannot be published.
      JAVA_OPT_EXT: -Dnamesrv.adminAddress=0.0.0.0:9886
    ports:
      - 127.0.0.1:9886:9886

  broker:
    image: docker.io/apache/rocketmq:5.3.3
    command: sh mqbroker -c /etc/rocketmq/broker.conf
    environment:
      NAMESRV_ADDR: namesrv:9876
      # Apache's default heap is 2 GiB.
      JAVA_OPT_EXT: -Xms512m -Xmx512m -Xmn128m
    volumes:
      # `z` lets the container read the file under SELinux.
      - ./broker.conf:/etc/rocketmq/broker.conf:ro,z
    depends_on:
      - namesrv

  # Stands for your application. It keeps running while the broker is down.
  client:
    image: docker.io/apache/rocketmq:5.3.3
    command: sleep infinity
    # As the first process of a container, `sleep` ignores SIGTERM.
    stop_signal: SIGKILL
    environment:
      NAMESRV_ADDR: namesrv:9876
