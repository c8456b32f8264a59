"""What the cluster has promised: acknowledged writes, snapshots and backups."""

import dataclasses

import tpm
import writer
from report import Finding


def volumes(info):
    """Lists the disks in the master's description of an instance, and the volume of its TPM."""
    return [*info["disks"], *filter(None, [info["tpm_store"]])]


@dataclasses.dataclass
class Waiver:
    """Whether a failover without write guards has lost some of the data, as its warning said it might."""

    is_given: bool = False


@dataclasses.dataclass(frozen=True)
class Content:
    """The least that a copy of an instance's disks must hold."""

    # Identifies the data. An instance shares it only with the one from which it was restored or cloned.
    tag: int
    written_disks: int
    sizes_mib: tuple
    last: int = 0
    # All copies of the data share it, because a backup or a clone may be made before or after the loss.
    waiver: Waiver = dataclasses.field(default_factory=Waiver, compare=False, repr=False)

    @property
    def volumes(self):
        """The number of its volumes. That of a TPM follows the disks."""
        return len(self.sizes_mib) + tpm.is_used(self.tag)

    def defect(self, path, index):
        """Says why a file is no good copy of a disk, or returns None."""
        if self.waiver.is_given:
            return None
        try:
            if len(self.sizes_mib) <= index < self.volumes:
                return tpm.defect(path, self.last)
            image = writer.Image(path)
        except FileNotFoundError:
            return "is missing"
        if index >= len(self.sizes_mib):
            return "should not exist"
        if len(image.data) < self.sizes_mib[index] << 20:
            return f"has {len(image.data)} bytes instead of {self.sizes_mib[index]} MiB"
        return image.defect(self.tag, index, self.written_disks, self.last)


class Instance:
    def __init__(self, name, uuid, content, random):
        self.name, self.uuid, self.content, self.random = name, uuid, content, random
        self.acknowledged = set()
        self.snapshots = {}
        # Whether an action or a fault of this round may have stopped the guest.
        self.may_boot = True
        self.rewind(content)

    def acknowledge(self, number, tag, node):
        if tag != self.content.tag:
            raise Finding(f"{self.name} runs on {node} with the data of tag {tag}, not {self.content.tag}")
        if number in self.acknowledged and not self.content.waiver.is_given:
            raise Finding(
                f"{self.name} has lost writes or runs twice: "
                f"it wrote record {number} again on {node}, after {self.content.last} was acknowledged"
            )
        self.acknowledged.add(number)
        self.content = dataclasses.replace(self.content, last=max(number, self.content.last))

    def rewind(self, content):
        self.content, self.acknowledged = content, set(range(content.last + 1))

    def resize(self, sizes_mib):
        self.content = dataclasses.replace(self.content, sizes_mib=tuple(sizes_mib))


@dataclasses.dataclass
class Backup:
    name: str
    node: str
    is_generation: bool
    content: Content
    # Whether retention may have deleted it. It must be intact for as long as it is listed.
    is_expired: bool = False


class Model:
    def __init__(self):
        # Both by UUID, oldest first.
        self.instances = {}
        self.backups = {}

    def add_backup(self, uuid, new, keep):
        """Records a backup, and expires those that it supersedes."""
        kept = [old for old in self.backups.values() if old.is_generation == new.is_generation and not old.is_expired]
        own = [old for old in kept if old.content.tag == new.content.tag]
        if new.is_generation:
            expired = [old for old in [*own, new] if old.node == new.node][:-keep]
        else:
            expired = own
        for old in expired:
            old.is_expired = True
        self.backups[uuid] = new
