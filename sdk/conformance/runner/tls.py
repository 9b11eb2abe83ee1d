"""A throwaway CA with one server and one client certificate."""

import ssl
from pathlib import Path

from .system import HOST, HOST_NAME, execute


class Certificates:
    """The PEM files in a directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.ca = directory / "ca.crt"
        self.server = directory / "server.crt"
        self.server_key = directory / "server.key"
        self.client = directory / "client.crt"
        self.client_key = directory / "client.key"

    async def create(self) -> None:
        self._directory.mkdir()
        await self._issue("ca", "-addext", "keyUsage=keyCertSign")
        for name, usage in (("server", "serverAuth,clientAuth"), ("client", "clientAuth")):
            await self._issue(
                name,
                *("-CA", self.ca, "-CAkey", self.ca.with_suffix(".key")),
                *("-addext", "basicConstraints=CA:FALSE"),
                *("-addext", f"subjectAltName=DNS:localhost,DNS:{HOST_NAME},IP:{HOST}"),
                *("-addext", f"extendedKeyUsage={usage}"),
            )

    async def _issue(self, name: str, *options: str | Path) -> None:
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
        files = ("-keyout", self._directory / f"{name}.key", "-out", self._directory / f"{name}.crt")
        await execute([*command, "-subj", f"/CN={name}", *files, *options], self._directory / "openssl.log", {})

    def client_context(self, protocol: str) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.ca)
        context.load_cert_chain(self.client, self.client_key)
        context.set_alpn_protocols([protocol])
        return context

    def server_context(self) -> ssl.SSLContext:
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=self.ca)
        context.load_cert_chain(self.server, self.server_key)
        context.verify_mode = ssl.CERT_REQUIRED
        context.set_alpn_protocols(["h2", "http/1.1"])
        return context
