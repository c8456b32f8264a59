"""The module muster.cluster.image."""

from ..module_utils.task import Task, run_module

DOCUMENTATION = """
module: image
short_description: Manage a Muster image
description:
  - Uploads or removes an image, which needs the role admin. Check mode also transfers the file, and then deletes it.
  - An image is never replaced. The task fails if the name belongs to an image from another file.
author: The Muster authors
extends_documentation_fragment:
  - muster.cluster.common
  - muster.cluster.common.module
options:
  name:
    description: The image's name.
    type: str
    required: true
  src:
    description: The file, on the host that runs the module. Without it, the image must already exist.
    type: path
"""

EXAMPLES = """
- name: Upload Debian's cloud image
  muster.cluster.image:
    name: debian13
    src: debian-13-genericcloud-amd64.qcow2
"""

RETURN = """
job:
  description: The ID of the job, which in check mode is a dry run.
  type: int
  returned: if a job was submitted
"""

OPTIONS = {"src": {"type": "path"}}


def manage_image(task: Task) -> None:
    from muster import Refused, file_sha256

    name, path = task.params["name"], task.params["src"]
    image = next((image for image in task.client.images() if image.name == name), None)
    if task.absent:
        if image:
            job = task.client.remove_image(name, timeout=task.timeout, **task.job_options)
            task.record(job, {"sha256": image.source_sha256 or image.content.sha256}, None)
    elif image is None:
        if path is None:
            raise Refused(f"there is no image {name}: set src to upload it", "not_found", "image", name)
        job = task.client.add_image(name, path, timeout=task.timeout, **task.job_options)
        task.record(job, None, {"sha256": job.operation.os_add.source_sha256})
    elif path is not None and file_sha256(path) not in (image.source_sha256, image.content.sha256):
        message = f"image {name} was not made from {path}: choose another name, or remove the image first"
        raise Refused(message, "already_exists", "image", name)


if __name__ == "__main__":
    run_module(OPTIONS, manage_image)
