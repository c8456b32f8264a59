"""Runs jobs and learns their outcome, even if the master dies meanwhile."""

import asyncio
import contextlib
import itertools
import json
import re
import shlex

from cluster import NO_MASTER
from report import eventually

ENDED = {"success", "error", "canceled"}


class Jobs:
    def __init__(self, cluster, report):
        self.cluster, self.report = cluster, report
        self.reasons = (f"soak-{number}" for number in itertools.count(1))

    async def active(self):
        return await self.cluster.query(
            "job list -o id,status,summary,doing,waiting_for "
            f"-F '{' and '.join(f'status != {status}' for status in sorted(ENDED))}'"
        )

    async def submit(self, line, team=None, is_description=False):
        """Returns the job's ID, or None if the master has not accepted it."""
        reason = next(self.reasons)
        if is_description:
            result = await self.cluster.describe(f"{line} --reason {reason}")
        else:
            result = await self.cluster.gnt(f"{line} --submit --reason {reason}", team)
        if found := re.search(r"JobID: (\d+)", result.stdout):
            job = int(found[1])
        else:
            # The reply may have been lost.
            rows = await self.cluster.query(f"job list -o id -F 'reason == \"{reason}\"'")
            job = rows[0]["id"] if rows else None
        self.report.log(f"job {job}: {line}" if job else f"not accepted: {line}: {result.stderr}")
        return job

    async def wait(self, job):
        """Returns the description of a job when it has ended."""
        info = {}

        async def unfinished():
            await self.cluster.gnt(f"job wait {job}")
            info.update(await self.cluster.query(f"job info {job}"))
            if info["status"] not in ENDED:
                yield f"job {job} has not ended: {info['doing'] or info['blocked']}"

        await eventually(unfinished)
        self.report.log(f"job {job} ended: {info['status']} {info['error'] or ''}")
        return info

    async def kill(self, job):
        self.report.log(f"killing job {job}")
        await self.cluster.repeat(f"job cancel --kill {job}", lambda result: result.returncode != NO_MASTER)

    async def run(self, line, patience_s=None, team=None):
        """Runs a job, kills it if it outlasts the patience, and returns whether it has committed."""
        return bool(await self.commit(line, patience_s, team))

    async def commit(self, line, patience_s=None, team=None):
        """Does the same, but returns the description of a job that has committed, or None."""
        job, info = await self.submit(line, team), None
        if job:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(patience_s):
                    info = await self.wait(job)
            if not info:
                await self.kill(job)
                info = await self.wait(job)
        committed = bool(info) and (info["committed"] or info["status"] == "success")
        verb = re.match(r"(?:instance )?((?:snapshot |backup |node |job |cluster )?\S+)", line)[1]
        self.report.count("jobs committed" if committed else "jobs refused, failed or killed", verb)
        return info if committed else None

    async def apply(self, description):
        """Applies a description, and returns the summaries of the steps that have committed."""
        job = await self.submit(shlex.quote(json.dumps(description)), is_description=True)
        info = await self.wait(job) if job else {"status": None, "children": []}
        self.report.count("jobs committed" if info["status"] == "success" else "jobs refused, failed or killed", "apply")
        children = [await self.wait(child) for child in info["children"]]
        return [child["summary"] for child in children if child["committed"]]
