"""FlowSchemas and PriorityLevelConfigurations: which requests share which seats of a control node.

`schemas` and `levels` have their defaults and rules (pkg/apis/flowcontrol). Pure package.
"""

SCHEMAS = "flowschemas.flowcontrol.apiserver.k8s.io"
LEVELS = "prioritylevelconfigurations.flowcontrol.apiserver.k8s.io"
ALL = "*"
EXEMPT = "exempt"
"""The only level that may be without limits, and the only schema that may come before all."""
