"""Finds a node's addresses, either from node.json in its data directory or from a host and port."""

from __future__ import annotations

import importlib.util
import json
import os
import ssl
import sys
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import unquote, urlsplit

from .errors import CorruptError, InvalidError, NotFoundError

DEFAULT_RPC = 7947
DEFAULT_GRPC = 8500
DEFAULT_STREAM = 4222


@dataclass(frozen=True)
class Addresses:
    """The addresses of a node's RPC port, stream and serving port. An address is "" if the node does not offer it."""

    rpc: str  # host:port
    stream: str  # nats://host:port
    serving: str  # host:port
    source: str  # origin of the addresses, for use in messages


@dataclass(frozen=True)
class TLS:
    """Paths of PEM files. `ca` is the trusted certificate authority. `cert` and `key` are the client's certificate and
    private key; give both or neither."""

    ca: str = ""
    cert: str = ""
    key: str = ""

    def __post_init__(self) -> None:
        if bool(self.cert) != bool(self.key):
            raise InvalidError("tls_cert and tls_key belong together (give both or neither)")

    def __bool__(self) -> bool:
        return bool(self.ca or self.cert)

    def read(self) -> tuple[bytes | None, bytes | None, bytes | None]:
        """Returns the contents of ca, key and cert, with None for each file that is not set."""
        return (
            read_pem("tls_ca", self.ca),
            read_pem("tls_key", self.key),
            read_pem("tls_cert", self.cert),
        )

    def context(self) -> ssl.SSLContext:
        """Returns an SSL context with these files, for the connection to the stream."""
        self.read()  # raises clearer errors than ssl does
        ctx = ssl.create_default_context(cafile=self.ca or None)
        ctx.minimum_version = ssl.TLSVersion.TLSv1_3
        if self.cert:
            try:
                ctx.load_cert_chain(self.cert, self.key)
            except ssl.SSLError as e:
                raise InvalidError(f"the certificate and key of tls_cert and tls_key cannot be used: {e}") from e
        return ctx


def read_pem(what: str, name: str) -> bytes | None:
    if not name:
        return None
    try:
        data = Path(name).read_bytes()
    except OSError as e:
        raise InvalidError(f"the file of {what} cannot be read: {e.strerror}") from e
    if b"-----BEGIN " not in data:
        raise InvalidError(f"the file of {what} is not PEM")
    return data


def default_data_dir() -> Path:
    """Returns the default data directory, which is the same as that of the command `tidemill`."""
    if d := os.environ.get("TIDEMILL_DATA_DIR"):
        return Path(d)
    if sys.platform == "darwin":
        return Path.home() / "Library" / "Application Support" / "tidemill"
    if d := os.environ.get("XDG_CONFIG_HOME"):
        return Path(d) / "tidemill"
    return Path.home() / ".config" / "tidemill"


def split(address: str, port: int, what: str) -> tuple[str, int]:
    """Splits HOST[:PORT] into host and port. An IPv6 host is written in brackets."""
    try:
        u = urlsplit("//" + address)
        host, given = u.hostname, u.port
    except ValueError:
        host, given = None, None
    if not host or u.path or u.query or u.username:
        raise InvalidError(f"{what} {address!r} is not an address (give HOST:PORT)")
    return host, given if given is not None else port


def join(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def resolve(url: str | os.PathLike[str] | None, stream: str, serving: str) -> Addresses:
    """Returns a node's addresses. `url` is the node's data directory, `HOST:PORT` of its RPC port with or without
    `tidemill://`, or None for the default data directory. With `HOST:PORT`, `stream` and `serving` default to the standard
    ports of that host."""
    text = "" if url is None else os.fspath(url)
    if text.startswith("tidemill://"):
        found = at_host(text.removeprefix("tidemill://").rstrip("/"))
    elif text.startswith("file://"):
        found = in_directory(Path(unquote(urlsplit(text).path)))
    elif "://" in text:
        scheme = text.split("://", 1)[0]
        raise InvalidError(
            f"{scheme}:// is not a supported URL scheme (give a data directory, HOST:PORT or tidemill://HOST:PORT)"
        )
    elif isinstance(url, str) and looks_like_host(text):
        found = at_host(text)
    elif text:
        found = in_directory(Path(text))
    else:
        d = default_data_dir()
        found = in_directory(d) if (d / "node.json").exists() else at_host("127.0.0.1")
    if stream and "://" not in stream:
        stream = "nats://" + stream
    if serving:
        serving = join(*split(serving, DEFAULT_GRPC, "serving"))
    return Addresses(found.rpc, stream or found.stream, serving or found.serving, found.source)


def announced(url: str | os.PathLike[str] | None) -> Path | None:
    """Returns the path of node.json if `url` names a data directory, or None if it is an address."""
    text = "" if url is None else os.fspath(url)
    if text.startswith("file://"):
        return Path(unquote(urlsplit(text).path)).absolute() / "node.json"
    if "://" in text or (isinstance(url, str) and looks_like_host(text)):
        return None
    return (Path(text) if text else default_data_dir()).absolute() / "node.json"


def sign_in(folder: Path) -> dict[str, str]:
    """Returns the credentials that the node of a data directory uses for an external NATS server, as options for the NATS
    client. The result is empty if the node needs none, or if this user may not read stream-access.json."""
    try:
        o = json.loads((folder / "stream-access.json").read_text())
    except OSError:
        return {}
    except ValueError as e:
        raise CorruptError("stream-access.json of the data directory cannot be read: corrupt") from e

    def secret(given: str, file: str) -> str:
        if not o.get(file):
            return str(o.get(given, ""))
        try:
            return Path(o[file]).read_text().rstrip("\r\n")
        except OSError as e:
            raise InvalidError(
                f"the file with the stream's credentials cannot be read: {e.strerror} (check its permissions)"
            ) from e

    out = {
        "user": o.get("user", ""),
        "password": secret("password", "password_file"),
        "token": secret("token", "token_file"),
        "nkeys_seed": o.get("nkey_file", ""),
        "user_credentials": o.get("credentials_file", ""),
    }
    if (out["nkeys_seed"] or out["user_credentials"]) and importlib.util.find_spec("nkeys") is None:
        raise InvalidError("the stream authenticates with a key, which needs the package nkeys (pip install nkeys)")
    return {k: v for k, v in out.items() if v}


def stamp(path: Path | None) -> tuple[int, int] | None:
    """Returns a file's inode and modification time, which change when it is rewritten; None if the file is missing."""
    if path is None:
        return None
    try:
        st = path.stat()
    except OSError:
        return None
    return st.st_ino, st.st_mtime_ns


def looks_like_host(text: str) -> bool:
    """Reports whether text is HOST:PORT. An existing path, or a name with a path separator, counts as a directory."""
    if "/" in text or os.sep in text or Path(text).exists():
        return False
    host, colon, port = text.rpartition(":")
    return bool(colon and host and port.isdigit())


def at_host(address: str) -> Addresses:
    host, port = split(address, DEFAULT_RPC, "url")
    return Addresses(join(host, port), "nats://" + join(host, DEFAULT_STREAM), join(host, DEFAULT_GRPC), f"the address {address}")


def in_directory(d: Path) -> Addresses:
    try:
        info = json.loads((d / "node.json").read_text())
        rpc = info["rpc"]
    except (FileNotFoundError, NotADirectoryError) as e:
        raise NotFoundError(
            f"no node has run in data directory {d.name!r} (start one with `tidemill start`, or give its address)"
        ) from e
    except (ValueError, KeyError, TypeError) as e:
        raise CorruptError(f"node.json of data directory {d.name!r} cannot be read") from e
    return Addresses(rpc, info.get("stream", ""), info.get("grpc", ""), f"data directory {d.name!r}")
