"""`editor.py HOST FILE` adds a host to an Ingress, as the manual tells a user of `edit` to."""

import json
import sys
from pathlib import Path

from holdfast.api.codec import load_yaml

if __name__ == "__main__":
    host, file = sys.argv[1], Path(sys.argv[2])
    (document,) = load_yaml(file.read_text())
    spec = document.tree["spec"]
    spec["tls"][0]["hosts"].append(host)
    spec["rules"].append(spec["rules"][0] | {"host": host})
    file.write_text(json.dumps(document.tree))
