"""Tests that a user's build doesn't depend on the day."""

import functools
import http.server
import json
import os
import pathlib
import shutil
import subprocess
import threading

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
PACKAGE = "microsoft.codeanalysis.bannedapianalyzers"  # each of our projects has it


def write_audit_source(address: str) -> None:
    """Writes a list with one advisory, and a configuration that takes all packages from this machine's cache."""
    pages = {
        "index.json": {
            "version": "3.0.0",
            "resources": [{"@id": f"{address}/lists.json", "@type": "VulnerabilityInfo/6.7.0"}],
        },
        "lists.json": [{"@name": "base", "@id": f"{address}/base.json", "@updated": "2025-01-01T00:00:00Z"}],
        "base.json": {PACKAGE: [{"url": f"{address}/advisory", "severity": 3, "versions": "(, 99.0.0)"}]},
    }
    for name, page in pages.items():
        pathlib.Path(name).write_text(json.dumps(page))
    source = f'<add key="audit" value="{address}/index.json" allowInsecureConnections="true"/>'
    sources = f"<packageSources><clear/></packageSources><auditSources><clear/>{source}</auditSources>"
    pathlib.Path("nuget.config").write_text(f"<configuration>{sources}</configuration>")


@pytest.mark.slow
def test_an_advisory_about_a_package_is_only_a_warning(folder: pathlib.Path) -> None:
    for name in ("Directory.Build.props", "Directory.Packages.props", "global.json"):
        shutil.copy(ROOT / name, name)
    pathlib.Path("Empty.csproj").write_text('<Project Sdk="Microsoft.NET.Sdk" />')

    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=folder)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        write_audit_source(f"http://127.0.0.1:{server.server_port}")
        threading.Thread(target=server.serve_forever, daemon=True).start()
        variables = os.environ | {"NUGET_HTTP_CACHE_PATH": str(folder / "http")}
        command = ["dotnet", "restore", "--disable-build-servers"]
        restore = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=600)
        server.shutdown()

    assert "warning NU1904" in restore.stdout
    assert restore.returncode == 0
