"""The resource muster_image."""

import os
from typing import ClassVar

import muster
from muster import v1
from tf.schema import Attribute
from tf.types import Number, String, Unknown

from .resource import Resource
from .values import State, is_known, resolve


class Image(Resource):
    """An uploaded image. Muster can neither rename nor change one, so both mean a replacement."""

    kind = "image"
    attributes: ClassVar[list[Attribute]] = [
        Attribute("name", String(), "The name.", required=True),
        Attribute("source", String(), "The path of a local file.", required=True),
        Attribute("id", String(), "The UUID.", computed=True),
        Attribute("sha256", String(), "The digest of the uploaded file.", computed=True),
        Attribute("format", String(), "The stored format: raw, qcow2 or iso.", computed=True),
        Attribute("virtual_bytes", Number(), "The size of the disk in the image.", computed=True),
    ]

    def find(self, name: str) -> State | None:
        images = self.provider.client.images()
        return next((self.complete(outputs(image)) for image in images if image.name == name), None)

    def read(self, state: State) -> State | None:
        image = self._stored(state)
        return state | outputs(image) if image else None

    def plan_create(self, config: State) -> State:
        sha256 = digest(config["source"])
        return super().plan_create(config | {"sha256": sha256})

    def check_create(self, config: State) -> None:
        self._add(config, dry_run=True)

    def plan_update(self, prior: State, config: State) -> State:
        planned = prior | {"name": config["name"], "source": config["source"]}
        if planned == prior and not os.path.exists(config["source"]):
            self.warn("Not compared", f"{config['source']} does not exist. The image stays as it is.")
            return prior
        sha256 = digest(config["source"])
        if sha256 != prior["sha256"] and not ((image := self._stored(prior)) and sha256 == image.content.sha256):
            planned["sha256"] = sha256
        self.replaced_by = [name for name in ("name", "sha256") if planned[name] != prior[name]]
        # With the same name, plan_create checks the removal.
        if "name" in self.replaced_by:
            self.plan_destroy(prior)
        return planned

    def plan_destroy(self, prior: State) -> None:
        try:
            self._remove(prior, dry_run=True)
        except muster.Refused as refusal:
            # An ISO image can be in the drive of an instance that the same apply destroys.
            if refusal.reason != "in_use":
                raise
            self.warn_refused(refusal)

    def create(self, planned: State) -> State:
        job = self._add(planned, dry_run=False)
        created = self.find(planned["name"])
        if created is None:
            raise muster.Error(f"job {job.id} has added the image, but it has been removed since")
        return resolve(planned, created)

    def update(self, prior: State, planned: State) -> State:
        """Records another path to the same content."""
        return planned

    def destroy(self, prior: State) -> None:
        self._remove(prior, dry_run=False)

    def _stored(self, state: State) -> v1.OsImage | None:
        return next((image for image in self.provider.client.images() if image.uuid == state["id"]), None)

    def _add(self, planned: State, *, dry_run: bool) -> v1.Job:
        self.provider.check_not_stopping()
        job = self.provider.client.add_image(
            planned["name"],
            planned["source"],
            sha256=planned["sha256"],
            dry_run=dry_run,
            reason=self.provider.reason,
            timeout=self.provider.job_timeout,
        )
        self.show_warnings([], job)
        return job

    def _remove(self, prior: State, *, dry_run: bool) -> None:
        if image := self._stored(prior):
            self.provider.check_not_stopping()
            timeout = self.provider.job_timeout
            job = self.provider.client.remove_image(
                image.name, dry_run=dry_run, reason=self.provider.reason, timeout=timeout
            )
            self.show_warnings([], job)


def digest(source: str) -> object:
    return muster.file_sha256(source) if is_known(source) else Unknown


def outputs(image: v1.OsImage) -> State:
    return {
        "name": image.name,
        "id": image.uuid,
        "sha256": image.source_sha256 or image.content.sha256,
        "format": image.content.format,
        "virtual_bytes": image.content.virtual_bytes,
    }
