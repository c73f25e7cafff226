"""Connections with TLS, with the few methods of a socket that `run.py` uses."""

import socket
import ssl
from collections.abc import Callable
from functools import partial

CONTEXT = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
CONTEXT.check_hostname = False
CONTEXT.verify_mode = ssl.CERT_NONE
RECEIVE_BYTES = 1 << 18


class Encrypted:
    """Python's own TLS socket would send each record alone, and so wake the server for each."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.connect()

    def connect(self) -> None:
        self.socket = socket.create_connection(("127.0.0.1", self.port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.received, self.unsent = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = CONTEXT.wrap_bio(self.received, self.unsent)
        self.exchange_until(self.tls.do_handshake)

    def exchange_until[Result](self, attempt: Callable[[], Result]) -> Result:
        while True:
            try:
                return attempt()
            except ssl.SSLWantReadError:
                self.socket.sendall(self.unsent.read())
                if not self.received.write(self.socket.recv(RECEIVE_BYTES)):
                    raise SystemExit("a server has closed a connection with TLS") from None

    def sendall(self, data: bytes) -> None:
        self.tls.write(data)
        self.socket.sendall(self.unsent.read())

    def recv(self, count: int, _flags: int) -> bytes:
        """Always waits for all bytes."""
        data = bytearray()
        while len(data) < count:
            data += self.exchange_until(partial(self.tls.read, count - len(data)))
        return bytes(data)

    def recv_into(self, buffer: bytearray, count: int, flags: int) -> int:
        buffer[:count] = self.recv(count, flags)
        return count


class Reconnecting(Encrypted):
    """Makes a new connection for each request, without resuming a session."""

    def sendall(self, data: bytes) -> None:
        self.socket.close()
        self.connect()
        super().sendall(data)
