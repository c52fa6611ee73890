"""Tests a bundle that another version of divco has packed."""

import io
import json
import zipfile

import pytest
from divco._bundle import bundle
from divco._core.errors import StepError


@pytest.mark.parametrize("version", [bundle.VERSION, bundle.VERSION + 1])
def test_a_bundle_with_other_fields_is_not_called_damaged(version):
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr(bundle.DESCRIPTION, json.dumps({"version": version, "name": "train.py:main"}))
        archive.writestr(bundle.CONTENTS, "{}")
    with pytest.raises(StepError, match=r"another version.*export"):
        bundle.load(file)
