"""Watch a release while helm runs, because helm does not say what it is waiting for.

A thread reads the revision that helm is writing, and checks its hooks and objects as a `wait` step would. It
reports them as progress, and stops helm if an image cannot be pulled or a hook has failed. Crashes and
missing Secrets never stop helm, because many charts go through them on their way up.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial

from forge.errors import ForgeError, Interrupted, OperationFailed, Unhealthy
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.retry import Deadline, poll_until
from forge.stack.helm import awaited
from forge.stack.helm.awaited import Unready
from forge.stack.helm.pulls import FailedPull, PullHistory, failed_pulls
from forge.stack.helm.storage import decode
from forge.stack.objects.other_labs import revisions
from forge.stack.readiness.old_pods import StatefulRollout
from forge.stack.readiness.pod_status import diagnostics
from forge.stack.readiness.unblock import RolloutUnblocker, stuck_rollout_hint
from forge.stack.task import StepTask
from forge.threads import repeating

_INTERVAL_S = 1.0
_FAILED_HOOK_S = 10.0
"""How long helm gets to end by itself after a failed hook, so that it can apply the deletion policy."""
_IN_PROGRESS = "status in (pending-install,pending-upgrade)"
_NAMED_IN_PROGRESS = 3
_DIAGNOSED = 3
_PULL_ADVICE = "correct the image's name, or list it in spec.images with `load`"


class ReleaseWatch:
    """Reports what helm is waiting for during one step, and stops helm on a lasting failure.

    A lasting failure is an image that cannot be pulled, or a failed hook. The watch is also the cancellation
    signal of the helm process. It never stops helm for a failure if the step has `awaitReady: false`.

    Args:
        waits: True if helm runs with `--wait`.
        last_revision: The number of the release's newest revision before this step, or 0.
    """

    def __init__(self, task: StepTask, release: HelmRelease, *, waits: bool, last_revision: int) -> None:
        self._task = task
        self._release = release
        self._waits = waits
        self._last_revision = last_revision
        self._may_stop_helm = task.step.await_ready and task.resource.step.await_ready
        self._reported = ""
        self._pulls = PullHistory(self._pod_events)
        self._crashing_before = task.context.crashing_pods(task.cluster)
        self._unblocker = RolloutUnblocker(task.cluster, self._crashing_before, task.context.tools.now)
        self._objects: dict[str, list[ObjectRef]] = {}  # by the UID of a revision's Secret
        self._last_hook: Unready | None = None
        self._hook_output: dict[ObjectRef, tuple[str, ...]] = {}
        self._hook_failed_at: dict[ObjectRef, float] = {}
        self._failure: Unhealthy | None = None

    def is_set(self) -> bool:
        return self._failure is not None or self._task.deadline.is_set()

    def wait(self, timeout: float | None = None) -> bool:
        limit = Deadline(self._task.deadline, timeout)
        while not self.is_set() and not limit.has_passed:
            limit.wait(_INTERVAL_S)
        return self.is_set()

    @contextmanager
    def while_helm_runs(self, *, owned: bool) -> Iterator[None]:
        """Check the release's hooks and objects in a background thread, for the duration of the block.

        Raises Unhealthy FG0980 or FG0981 if the watch has stopped helm.

        Args:
            owned: True if the lab installed the release. The watch may then delete a pod that blocks a
                rollout.
        """
        self._report([])
        try:
            with repeating(partial(self._look, owned=owned), _INTERVAL_S):
                yield
        except Interrupted as stopped:
            if self._failure is not None:
                raise self._failure from None
            if self._task.deadline.left_of_all <= 0:
                self._explain_timeout(stopped)
            raise

    def explain_failure(self, error: ForgeError) -> None:
        """Add to helm's error the hook that made it fail, with its log, or the cure for a stuck rollout."""
        with suppress(ForgeError):
            secret = self._newest_secret()
            if secret is None:
                return
            error.hint = self._stuck_rollout_hint(self._unready(secret)) or error.hint
            record = decode(secret["data"]["release"])
            for ref in awaited.started_hooks(record, only_failed=True):
                hook = awaited.check_hook(ref, self._task.kube)
                if hook is None and self._last_hook is not None and self._last_hook.ref == ref:
                    hook = self._last_hook  # helm has deleted it
                if hook is not None:
                    error.why = str(hook)
                    error.detail = (*error.detail, *self._diagnostics(hook))
                    error.hint = "fix the hook, and then run `praxis-forge up` again"

    def unblock_after_failure(self) -> bool:
        """Let the failed revision replace its broken old pods, and return True if helm may now succeed."""
        secret = self._newest_secret()
        if secret is None:
            return False
        rollouts = self._unblock(secret)
        if not self._crashing_before and not self._unblocker.has_deleted:
            return False

        def pending() -> str:
            rollouts[:] = self._unblock(secret)
            is_pending = any(one.awaits_repair(self._crashing_before) for one in rollouts)
            return "waiting for broken old pods to be replaced" if is_pending else ""

        poll_until(pending, self._task.deadline, self._task.context.progress, slowest_s=_INTERVAL_S)
        return not any(one.unready_old_pods() or one.has_broken_new_pod() for one in rollouts)

    def _look(self, *, owned: bool) -> None:
        selector = f"owner=helm,name={self._release.name},{_IN_PROGRESS}"
        if self.is_set():
            return
        # The API may be busy, or may refuse a read. helm reports that if it matters.
        with suppress(ForgeError):
            for secret in self._task.kube.find("secrets", self._release.namespace, selector=selector):
                if _revision(secret) <= self._last_revision:
                    continue
                unready = self._unready(secret)
                self._report(unready)
                self._remember_hook(unready)
                if owned and unready:
                    self._unblock(secret)
                if self._may_stop_helm:
                    self._failure = self._reason_to_stop(unready, secret)

    def _unready(self, secret: Object) -> list[Unready]:
        """Return the hook that helm is waiting for, or else the objects that `--wait` is waiting for."""
        kube = self._task.kube
        record = decode(secret["data"]["release"])
        hooks = [awaited.check_hook(ref, kube) for ref in awaited.started_hooks(record)]
        if any(hooks) or not self._waits or awaited.is_past_its_objects(record):
            return list(filter(None, hooks))
        return list(filter(None, (awaited.check_object(ref, kube) for ref in self._objects_of(secret))))

    def _objects_of(self, secret: Object) -> list[ObjectRef]:
        """Return the objects of a revision that can be ready or not."""
        uid = secret["metadata"]["uid"]
        if uid not in self._objects:
            self._objects[uid] = awaited.objects_with_readiness(decode(secret["data"]["release"]))
        return self._objects[uid]

    def _unblock(self, secret: Object) -> list[StatefulRollout]:
        """Let a fix reach the revision's StatefulSets, which `--wait` or a hook may be waiting for."""
        task = self._task
        rollouts = []
        for ref in self._objects_of(secret):
            if ref.kind == "StatefulSet":
                rollouts.append(self._unblocker.unblock(ref, task.kube, task.context.progress, task.deadline))
        return list(filter(None, rollouts))

    def _stuck_rollout_hint(self, unready: list[Unready]) -> str:
        objects = [one.live for one in unready if one.live]
        return stuck_rollout_hint(
            objects, self._task.kube, self._task.cluster, self._task.context.tools.now()
        )

    def _report(self, unready: list[Unready]) -> None:
        text = f"waiting for release {self._release.name}"
        if unready:
            text += ": " + "; ".join(map(str, unready[:_NAMED_IN_PROGRESS]))
        if others := unready[_NAMED_IN_PROGRESS:]:
            text += "; also " + ", ".join(one.name for one in others)
        if text != self._reported:
            self._task.context.progress(text)
            self._reported = text

    def _remember_hook(self, unready: list[Unready]) -> None:
        """Save the events and logs of an unfinished Helm hook whenever the status of its pods changes.

        The pods may be deleted as soon as the hook fails, and their logs with them.
        """
        for hook in unready:
            if not hook.is_hook:
                continue
            states = [pod.get("status") for pod in hook.pods]
            if self._last_hook is None or states != [pod.get("status") for pod in self._last_hook.pods]:
                self._diagnostics(hook)
            self._last_hook = hook

    def _diagnostics(self, one: Unready, pod: str = "") -> tuple[str, ...]:
        """Return the Kubernetes events and last log lines of an object that helm is waiting for.

        A hook's log is remembered, and is returned even after its pods are gone, unless *pod* asks for one
        pod.
        """
        lines = diagnostics(self._task.kube, [one.live] if one.live else [], one.pods, pod)
        has_log = any(not line.startswith(("event of pod ", "event: ")) for line in lines)
        if one.is_hook and has_log:
            self._hook_output[one.ref] = lines
        return lines if pod else self._hook_output.get(one.ref, lines)

    def _reason_to_stop(self, unready: list[Unready], secret: Object) -> Unhealthy | None:
        now = self._task.context.tools.now()
        pods = [pod for one in unready for pod in one.pods]
        pull = self._pulls.lasting_failure(pods, secret["metadata"].get("creationTimestamp", ""), now)
        for one in unready:
            if pull is not None and any(pod["metadata"]["name"] == pull.pod for pod in one.pods):
                return self._pull_error(one, pull)
            if one.has_failed and now - self._hook_failed_at.setdefault(one.ref, now) >= _FAILED_HOOK_S:
                return Unhealthy(
                    "FG0981",
                    f"{self._task.name}: a hook of release {self._release.name} has failed",
                    why=str(one),
                    hint="fix the hook, and then run `praxis-forge up` again",
                    changed=True,
                    detail=self._diagnostics(one),
                )
        return None

    def _pod_events(self, pod: Object) -> tuple[str, ...]:
        """Return a pod's latest events, or none if they cannot be read."""
        ref = ObjectRef.of(pod)
        try:
            return self._task.kube.events(ref.namespace, "Pod", ref.name)
        except OperationFailed as error:
            if error.is_transient:
                raise
            return ()

    def _pull_error(self, one: Unready, pull: FailedPull) -> Unhealthy:
        return Unhealthy(
            "FG0980",
            f"{self._task.name}: release {self._release.name} cannot pull an image",
            why=f"{one.name} needs {pull.image} ({pull.reason})",
            hint=f"{_PULL_ADVICE}; then run `up` again",
            changed=True,
            detail=self._diagnostics(one, pull.pod),
        )

    def _explain_timeout(self, stopped: Interrupted) -> None:
        """Add every object that helm was waiting for, with diagnostics and advice, to *stopped*.

        The caller turns that error into a timeout.
        """
        with suppress(ForgeError):
            secret = self._newest_secret()
            unready = self._unready(secret) if secret else []
            if not unready:
                return
            names = ", ".join(one.name for one in unready)
            stopped.what = f"release {self._release.name} was waiting for {names}"
            stopped.detail = tuple(map(str, unready))
            for one in unready[:_DIAGNOSED]:
                stopped.detail += self._diagnostics(one)
            advice = timeout_advice(unready, self._task.cluster, has_own=bool(self._task.step.timeout))
            stopped.hint = self._stuck_rollout_hint(unready) or advice

    def _newest_secret(self) -> Object | None:
        """Return the Secret of the last revision that this step has made, if it has made any."""
        secrets = revisions(self._release, self._task.kube)
        return secrets[0] if secrets and _revision(secrets[0]) > self._last_revision else None


def timeout_advice(unready: list[Unready], cluster: str, *, has_own: bool) -> str:
    """Return the hint for a helm step that timed out, based on the objects that were not ready.

    More time cannot help if nothing will provide a Service's address, a claim's volume or an image.

    Args:
        has_own: True if the step sets its own `timeout`.
    """
    kinds = {one.ref.kind for one in unready if one.live}
    advice = []
    if "Service" in kinds:
        advice.append("set spec.network.loadBalancer, or give the Service another type than LoadBalancer")
    if "PersistentVolumeClaim" in kinds:
        advice.append("check that the claim's storage class exists, and that a pod uses the claim")
    others = []
    for one in unready:
        pulls = [pull for pod in one.pods for pull in failed_pulls(pod)]
        if pulls:
            advice.append(f"{one.name} cannot pull {pulls[0].image}: {_PULL_ADVICE}")
        elif one.ref.kind not in ("Service", "PersistentVolumeClaim"):
            others.append(one)
    if others or not advice:
        first = (others or unready)[0]
        subject = "the hook" if first.is_hook else "the workload" if first.pods else "the object"
        longer = "give the step a longer timeout" if has_own else "raise --timeout"
        describe = f"describe -n {first.ref.namespace} {first.ref.kind.lower()}/{first.ref.name}"
        advice.append(f"fix {subject}, or {longer} if it is only slow")
        advice.append(f"see `praxis-forge cluster kubectl {cluster} -- {describe}`")
    return "; ".join(advice)


def _revision(secret: Object) -> int:
    return int(secret["metadata"]["labels"]["version"])
