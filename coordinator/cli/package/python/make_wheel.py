"""Writes the wheel for build.sh, and prints its name. It needs only the standard library."""

import argparse
import base64
import hashlib
import stat
import zipfile
from pathlib import Path

METADATA = """\
Metadata-Version: 2.1
Name: seriatim
Version: {version}
Summary: A distributed time-series database that speaks PostgreSQL
License: Apache-2.0
Requires-Python: >=3.9
"""

WHEEL = """\
Wheel-Version: 1.0
Generator: seriatim
Root-Is-Purelib: false
Tag: {tag}
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("root", type=Path, help="the folder with the tarball's files")
    parser.add_argument("version")
    parser.add_argument("platform", help="the platform tag, such as manylinux_2_34_x86_64")
    parser.add_argument("level", type=int, help="of compression, from 0 to 9")
    parser.add_argument("out", type=Path, help="the folder for the wheel")
    args = parser.parse_args()

    name, tag = f"seriatim-{args.version}", f"py3-none-{args.platform}"
    command, record = f"{name}.data/scripts/seriatim", f"{name}.dist-info/RECORD"
    module, documents = Path(__file__).parent / "seriatim", args.root / "usr/share/doc/seriatim"
    files = {f"seriatim/{file.name}": file.read_bytes() for file in [*sorted(module.glob("*.py")), module / "py.typed"]}
    files[command] = (args.root / "usr/bin/seriatim").read_bytes()
    files.update({f"{name}.dist-info/{file.name}": file.read_bytes() for file in sorted(documents.iterdir())})
    files[f"{name}.dist-info/METADATA"] = METADATA.format(version=args.version).encode()
    files[f"{name}.dist-info/WHEEL"] = WHEEL.format(tag=tag).encode()
    lines = [f"{path},sha256={digest(content)},{len(content)}\n" for path, content in files.items()]
    files[record] = "".join([*lines, f"{record},,\n"]).encode()

    with zipfile.ZipFile(args.out / f"{name}-{tag}.whl", "w") as wheel:
        for path, content in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (stat.S_IFREG | (0o755 if path == command else 0o644)) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED, args.level)
    print(f"{name}-{tag}.whl")


def digest(content: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")


if __name__ == "__main__":
    main()
