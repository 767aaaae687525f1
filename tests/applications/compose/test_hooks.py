"""Hooks run in order, with their own settings, and reveal no value."""

import json
import subprocess

from holdfast.applications.compiler import CompileFacts, compile_application
from holdfast.applications.model import one_off
from tests.applications.compose import compiling


def test_pre_start_has_what_it_does_not_state_from_its_service(tmp_path):
    own = {
        "image": "tool",
        "user": "0",
        "environment": {"KEY": "hunter2"},
        "volumes": ["data:/d:nocopy"],
    }
    hooks = [{"command": "migrate"}, {"command": "seed", "per_replica": True, **own}]
    web = {"user": "5:5", "entrypoint": "run", "environment": {"A": "b"}, "pre_start": hooks}
    web |= {"volumes": ["data:/d:ro,nocopy"], "ports": ["80:80"]}
    compiled = compiling.project(compiling.write(tmp_path, {"web": web}))
    template, main = compiled.template(), compiled.container()
    first, second = template["spec"]["initContainers"]
    del main["ports"]
    assert first == main | {"name": "pre-start-0", "args": ["migrate"]}
    assert (second["image"], second["securityContext"]) == ("tool", {"runAsUser": 0})
    assert "readOnly" not in second["volumeMounts"][0] and second["env"][0]["name"] == "KEY"
    assert template["metadata"]["annotations"]["holdfast.dev/run-once"] == "pre-start-0"
    assert "hunter2" not in json.dumps(template) + str(compiled.description.spec)
    objects = compile_application(compiled.description, CompileFacts("default")).objects
    assert not one_off.template_for(objects["Deployment", "web"], ["sh"]).spec.initContainers


def test_several_hooks_run_in_order_until_one_fails(tmp_path):
    show = {"command": ["sh", "-c", 'echo "$$PWD $$A $$1"', "sh", "'$$x; y"]}
    hooks = [
        show | {"working_dir": "/", "environment": {"A": "a b"}},
        show,
        {"command": "false"},
        show,
    ]
    compiling.write(tmp_path, {"web": {"post_start": hooks}})
    container = compiling.project(tmp_path, **compiling.PORTABLE).container()
    command = container["lifecycle"]["postStart"]["exec"]["command"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stdout) == (1, f"/ a b '$x; y\n{tmp_path}  '$x; y\n")
