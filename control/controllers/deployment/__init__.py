"""The Deployment controller, which rolls out pod templates through ReplicaSets.

A Deployment owns one ReplicaSet for each template that it has had. `sizes` computes the replicas of
each (rolling update, recreate, proportional scaling), `revisions` matches ReplicaSets to templates
and numbers them, and `progress` computes the status. `controller` combines them. All modules are
pure, and behave like Kubernetes' deployment controller. `paces` and `per_node` add what the
services of a Swarm stack ask for with annotations.
"""

from holdfast.control.controllers.deployment.controller import DeploymentController

__all__ = ["DeploymentController"]
