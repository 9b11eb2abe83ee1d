"""A throwaway CA with one server and one client certificate."""

import ssl
from pathlib import Path

from .system import HOST, execute


def _signed_by(issuer: Path) -> tuple[str | Path, ...]:
    return "-CA", issuer, "-CAkey", issuer.with_suffix(".key")


class Certificates:
    """The PEM files in a directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.ca = directory / "ca.crt"
        self.intermediate = directory / "intermediate.crt"
        self.server = directory / "server.crt"
        self.server_key = directory / "server.key"
        self._chain = directory / "chain.crt"
        self.client = directory / "client.crt"
        self.client_key = directory / "client.key"

    async def create(self, names: str = f"DNS:localhost,IP:{HOST}", *, has_intermediate: bool = False) -> None:
        """With `has_intermediate`, an intermediate CA signs the server's certificate."""
        self._directory.mkdir()
        await self._issue("ca", "-addext", "keyUsage=keyCertSign")
        if has_intermediate:
            await self._issue("intermediate", *_signed_by(self.ca), "-addext", "keyUsage=keyCertSign")
        server_ca = self.intermediate if has_intermediate else self.ca
        for name, issuer, usage in (("server", server_ca, "serverAuth,clientAuth"), ("client", self.ca, "clientAuth")):
            await self._issue(
                name,
                *_signed_by(issuer),
                *("-addext", "basicConstraints=CA:FALSE"),
                *("-addext", f"subjectAltName={names}"),
                *("-addext", f"extendedKeyUsage={usage}"),
            )
        self._chain.write_bytes(self.server.read_bytes() + (server_ca.read_bytes() if has_intermediate else b""))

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
        context.load_cert_chain(self._chain, self.server_key)
        context.verify_mode = ssl.CERT_REQUIRED
        context.set_alpn_protocols(["h2", "http/1.1"])
        return context
