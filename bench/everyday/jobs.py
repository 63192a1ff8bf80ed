"""The everyday calls. Each is a coroutine that works with the blocking objects and the awaited."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import AsyncIterable, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import batched
from pathlib import Path
from typing import Any, Final, NamedTuple

from bench.everyday import inputs
from bench.everyday.inputs import content_of, name_of, path_of, sized
from tracker_raft import NewFile

REPEATS: Final = 20
"""A call that takes a millisecond is made this often."""


@dataclass(frozen=True, slots=True)
class Scene:
    """What a job works with. ``own`` is a new word for the names and the paths that it makes."""

    client: Any
    peer: Any
    top: Path
    factor: float
    own: str
    is_awaited: bool

    @property
    def writer(self) -> Any:
        """The client that publishes without files, which asyncio has no call for."""
        return self.client.blocking if self.is_awaited else self.client

    @property
    def out(self) -> Path:
        return self.top / "out" / self.own


class Job(NamedTuple):
    words: str
    grows: bool
    """Whether the job itself grows with the size. Otherwise only its surroundings do."""
    call: Callable[[Scene], Awaitable[object]]
    command: str
    """The words of the command, with ``{top}``, ``{out}`` and ``{own}``. Empty means none."""
    has_twin: bool
    """Whether asyncio has these calls."""


JOBS: dict[str, Job] = {}


def job[F: Callable[[Scene], Awaitable[object]]](
    words: str, command: str = "", *, grows: bool = True, has_twin: bool = True
) -> Callable[[F], F]:
    def register(call: F) -> F:
        JOBS[call.__name__.replace("_", "-")] = Job(words, grows, call, command, has_twin)
        return call

    return register


async def done(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


async def count(items: Any, most: int | None = None) -> int:
    """Take the items of an iterator of either kind, and return their number."""
    taken = 0
    if not isinstance(items, AsyncIterable):
        items = _awaited(items)
    async for _ in items:
        if (taken := taken + 1) == most:
            break
    if not taken:
        raise RuntimeError("the call has given nothing")
    return taken


async def _awaited(items: Any) -> Any:
    for item in items:
        yield item


# -- names ----------------------------------------------------------------------------------------


@job("look a name up among 2,000", f"ls {name_of(0)}", grows=False)
async def lookup(scene: Scene) -> None:
    for _ in range(REPEATS):
        await done(scene.client.lookup(name_of(0)))


@job("publish and remove a name among 2,000", grows=False, has_twin=False)
async def publish(scene: Scene) -> None:
    for number in range(REPEATS):
        scene.client.publish(f"{scene.own}/{number}", **content_of((scene.own, number)))
        scene.client.remove(f"{scene.own}/{number}")


@job("list 2,000 long names", "ls archive/")
async def listing(scene: Scene) -> None:
    await count(scene.client.files("archive/"))


@job("search 2,000 long names", "ls --match fassung/0/")
async def search(scene: Scene) -> None:
    await count(scene.client.files(match="fassung/0/"))


@job("list 500 names with 100 bytes of metadata", "ls --json described/")
async def metadata(scene: Scene) -> None:
    await count(scene.client.files("described/"))


@job("publish and tag a version beside 90 tagged ones", grows=False, has_twin=False)
async def tagged_version(scene: Scene) -> None:
    for number in range(REPEATS):
        new = scene.client.publish("tagged", **content_of((scene.own, number)), replace=True)
        scene.client.tag(new.file, "newest")


@job("set and remove one of 90 tags", "tag tagged@v1 {own}", grows=False)
async def tag(scene: Scene) -> None:
    for _ in range(REPEATS):
        await done(scene.client.tag("tagged", scene.own, version=1))
        await done(scene.client.untag("tagged", scene.own))


@job("look up one of 90 tags, whose record lists them all")
async def tag_lookup(scene: Scene) -> None:
    for _ in range(REPEATS):
        await done(scene.client.lookup("tagged@build-0"))


@job("list 90 tagged versions", "ls --versions tagged")
async def versions(scene: Scene) -> None:
    await count(await done(scene.client.versions("tagged")))


@job("publish 500 names at once, and watch them come")
async def changes(scene: Scene) -> None:
    watch = await done(scene.client.watch(f"{scene.own}/"))
    names = [f"{scene.own}/{n}" for n in range(sized(inputs.CHANGES, scene.factor))]
    for some in batched(names, inputs.PAGE, strict=False):
        scene.writer.publish_many([NewFile(name, **content_of(name)) for name in some])
    await count(watch, len(names))


@job("100 watches wait for 3 s, and get one change each")
async def watches(scene: Scene) -> None:
    names = [f"{scene.own}/{n}." for n in range(sized(inputs.WATCHES, scene.factor))]
    opened = [await done(scene.client.watch(name)) for name in names]
    if scene.is_awaited:
        waits = asyncio.gather(*map(anext, opened))
    else:
        loop, threads = asyncio.get_running_loop(), ThreadPoolExecutor(len(opened))
        waits = asyncio.gather(*(loop.run_in_executor(threads, next, one) for one in opened))
    await asyncio.sleep(3 * min(scene.factor, 1))
    await asyncio.to_thread(scene.writer.publish_many, [NewFile(x, **content_of(x)) for x in names])
    await waits


# -- files ----------------------------------------------------------------------------------------

FOLDERS: Final = {
    "wide": "2,000 files with long names",
    "deep": "a tree of 20 levels",
    "large": "a file of 20 MB",
}


def _add_jobs_of(folder: str, words: str) -> None:
    async def share(scene: Scene) -> None:
        await done(scene.peer.share(scene.top / folder, scene.own, rehash=True))

    async def fetch(scene: Scene) -> None:
        await done(scene.peer.fetch(f"folders/{folder}", scene.out))

    command = f"share {{top}}/{folder} --name {{own}} --rehash"
    JOBS[f"share-{folder}"] = Job(f"share {words}", True, share, command, True)
    command = f"get folders/{folder} -o {{out}}"
    JOBS[f"fetch-{folder}"] = Job(f"fetch {words}", True, fetch, command, True)


for _folder in FOLDERS.items():
    _add_jobs_of(*_folder)


@job("update 2,000 unchanged files", "get folders/wide -o {top}/copy --update")
async def update(scene: Scene) -> None:
    await done(scene.peer.fetch("folders/wide", scene.top / "copy", update=True))


@job("list the 2,000 files of a version")
async def list_files(scene: Scene) -> None:
    await count(await done(scene.peer.list_files("folders/wide")))


@job("fetch one of 2,000 files, with their list", "get folders/wide --include '* 0.txt' -o {out}")
async def fetch_one(scene: Scene) -> None:
    await done(scene.peer.fetch("folders/wide", scene.out, include="* 0.txt"))


@job("open and read one of 2,000 files, with their list")
async def open_one(scene: Scene) -> None:
    file = await done(scene.peer.open("folders/wide", path_of(0)))
    await done(file.read())


@job("search inside 2,000 files", "ls folders/wide --inside --match '* 0.txt'")
async def search_inside(scene: Scene) -> None:
    await done(scene.peer.find_files("folders/wide", match="* 0.txt"))


@job("share 30 files, one call each")
async def many_shares(scene: Scene) -> None:
    for file in (scene.top / "single").iterdir():
        await done(scene.peer.share(file, f"{scene.own}/{file.name}"))


@job("share 30 files in one call", "share {top}/single --each --prefix {own}/")
async def share_each(scene: Scene) -> None:
    await done(scene.peer.share_each(scene.top / "single", f"{scene.own}/"))


@job("fetch 30 names into one folder")
async def many_fetches(scene: Scene) -> None:
    for file in (scene.top / "single").iterdir():
        await done(scene.peer.fetch(f"single/{file.name}", scene.out / file.name))
