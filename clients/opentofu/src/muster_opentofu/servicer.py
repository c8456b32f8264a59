"""Maps OpenTofu's calls to resources.

It replaces the resource calls of the library's servicer, which plans creations without the resource, plans no
destructions, and passes on neither the configuration nor private data.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import muster
from tf.gen import tfplugin_pb2 as pb
from tf.provider import ProviderServicer
from tf.schema import Schema
from tf.utils import Diagnostics, to_dynamic_value

from .image import Image
from .instance import Instance
from .network import Network
from .provider import Provider
from .resource import PartialFailure, Resource
from .security_group import SecurityGroup
from .values import State, decode, without_nulls

KINDS: list[type[Resource]] = [Image, Instance, Network, SecurityGroup]
RESOURCES = {f"muster_{resource.kind}": resource for resource in KINDS}


class Servicer(ProviderServicer):
    """The provider's gRPC service. A resource's private data is the JSON list `Resource.configured`."""

    def __init__(self) -> None:
        self.provider = Provider()
        super().__init__(self.provider)

    @contextmanager
    def _resource(self, request: Any, response: Any, verb: str, state: State, private: bytes) -> Iterator[Resource]:
        """Yields the resource of a call, and adds its warnings and its error to the response."""
        resource = RESOURCES[request.type_name](self.provider, state["name"], json.loads(private or b"[]"))
        try:
            yield resource
        except muster.Error as error:
            resource.diagnostics.add_error(f"Cannot {verb} {resource.title}", resource.explain(error))
        response.diagnostics.extend(resource.diagnostics.to_pb())

    def GetProviderSchema(self, request: pb.GetProviderSchema.Request, context: object) -> Any:
        response = super().GetProviderSchema(request, context)
        response.server_capabilities.plan_destroy = True
        for name, resource in RESOURCES.items():
            response.resource_schemas[name].CopyFrom(Schema(resource.attributes, version=0).to_pb())
        return response

    def ConfigureProvider(
        self, request: pb.ConfigureProvider.Request, context: object
    ) -> pb.ConfigureProvider.Response:
        diagnostics = Diagnostics()
        self.provider.configure_provider(diagnostics, decode(request.config))
        return pb.ConfigureProvider.Response(diagnostics=diagnostics.to_pb())

    def ValidateResourceConfig(self, request: object, context: object) -> pb.ValidateResourceConfig.Response:
        """Accepts everything: OpenTofu checks the types, and the master the values."""
        return pb.ValidateResourceConfig.Response()

    def UpgradeResourceState(
        self, request: pb.UpgradeResourceState.Request, context: object
    ) -> pb.UpgradeResourceState.Response:
        stored = json.loads(request.raw_state.json)
        # This call precedes the plan of every stored object, even of a tainted one and with -refresh=false.
        self.provider.ids_in_state.add(stored["id"])
        state = RESOURCES[request.type_name].complete(stored)
        return pb.UpgradeResourceState.Response(upgraded_state=to_dynamic_value(state))

    def ReadResource(self, request: pb.ReadResource.Request, context: object) -> pb.ReadResource.Response:
        state = decode(request.current_state)
        response = pb.ReadResource.Response(new_state=request.current_state, private=request.private)
        with self._resource(request, response, "read", state, request.private) as resource:
            response.new_state.CopyFrom(to_dynamic_value(resource.read(state)))
        return response

    def ImportResourceState(
        self, request: pb.ImportResourceState.Request, context: object
    ) -> pb.ImportResourceState.Response:
        response = pb.ImportResourceState.Response()
        with self._resource(request, response, "import", {"name": request.id}, b"") as resource:
            state = resource.find(request.id)
            if state is None:
                raise muster.Error(f"there is no {resource.kind} with the full name {request.id!r}")
            response.imported_resources.add(type_name=request.type_name, state=to_dynamic_value(state))
        return response

    def PlanResourceChange(
        self, request: pb.PlanResourceChange.Request, context: object
    ) -> pb.PlanResourceChange.Response:
        prior, config = decode(request.prior_state), decode(request.config)
        private = request.prior_private
        response = pb.PlanResourceChange.Response(planned_state=request.proposed_new_state, planned_private=private)
        with self._resource(request, response, action(prior, config), prior or config, private) as resource:
            if config is None:
                resource.plan_destroy(prior)
            else:
                resource.is_planning = True
                planned = resource.plan_update(prior, config) if prior else resource.plan_create(config)
                response.planned_state.CopyFrom(to_dynamic_value(planned))
            for name in resource.replaced_by:
                response.requires_replace.add().steps.add(attribute_name=name)
        return response

    def ApplyResourceChange(
        self, request: pb.ApplyResourceChange.Request, context: object
    ) -> pb.ApplyResourceChange.Response:
        prior, planned, config = decode(request.prior_state), decode(request.planned_state), decode(request.config)
        private = request.planned_private
        response = pb.ApplyResourceChange.Response(private=private)
        state = prior
        with self._resource(request, response, action(prior, planned), prior or planned, private) as resource:
            try:
                if planned is None:
                    resource.destroy(prior)
                    state = None
                else:
                    state = resource.update(prior, planned) if prior else resource.create(planned)
                    # Only the names: `config` has the values that ignore_changes kept out of the plan.
                    response.private = json.dumps(sorted(without_nulls(config))).encode()
            except PartialFailure as failure:
                state = failure.state
                raise
        response.new_state.CopyFrom(to_dynamic_value(state))
        return response

    def StopProvider(self, request: object, context: object) -> pb.StopProvider.Response:
        """Lets submitted jobs finish: OpenTofu taints an object whose creation ends with an error."""
        self.provider.stopping.set()
        return pb.StopProvider.Response()


def action(before: State | None, after: State | None) -> str:
    return "create" if before is None else "destroy" if after is None else "change"
