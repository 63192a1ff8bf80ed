"""Versions of a real model for :mod:`bench.data.delta`, as safetensors files."""

from __future__ import annotations

import json
import random
from array import array
from pathlib import Path
from typing import NamedTuple

MODEL = "sentence-transformers/all-MiniLM-L6-v2"


class Tensor(NamedTuple):
    name: str
    dtype: str
    shape: list[int]
    data: bytes


def download() -> Path:
    from huggingface_hub import hf_hub_download

    return Path(hf_hub_download(MODEL, "model.safetensors"))


def load(path: Path) -> list[Tensor]:
    """The tensors of a file in its order, those of float32 cut to bfloat16."""
    data = path.read_bytes()
    start = 8 + int.from_bytes(data[:8], "little")
    header = json.loads(data[8:start])
    header.pop("__metadata__", None)
    tensors = []
    for name, about in sorted(header.items(), key=lambda one: one[1]["data_offsets"]):
        first, end = about["data_offsets"]
        dtype, values = about["dtype"], data[start + first : start + end]
        if dtype == "F32":
            dtype, values = "BF16", array("H", values)[1::2].tobytes()
        tensors.append(Tensor(name, dtype, about["shape"], values))
    return tensors


def stepped(tensors: list[Tensor], seed: int) -> list[Tensor]:
    """With 1 % of the bfloat16 values moved to a neighbouring one."""
    chance, changed = random.Random(seed), []
    for tensor in tensors:
        if tensor.dtype == "BF16":
            values = array("H", tensor.data)
            for place in chance.sample(range(len(values)), round(len(values) / 100)):
                values[place] = (values[place] + chance.choice((-1, 1))) % 2**16
            tensor = tensor._replace(data=values.tobytes())
        changed.append(tensor)
    return changed


def unrelated(tensors: list[Tensor]) -> list[Tensor]:
    """The same shapes with other values, as from another training run."""
    chance = random.Random(0)
    return [tensor._replace(data=chance.randbytes(len(tensor.data))) for tensor in tensors]


def save(folder: Path, tensors: list[Tensor], *, shards: int = 1, note: str = "") -> Path:
    """Write a directory of ``shards`` files with equally many tensors."""
    folder.mkdir()
    for number in range(shards):
        own = tensors[len(tensors) * number // shards : len(tensors) * (number + 1) // shards]
        header: dict[str, object] = {"__metadata__": {"note": note}}
        offset = 0
        for name, dtype, shape, data in own:
            place = [offset, offset := offset + len(data)]
            header[name] = {"dtype": dtype, "shape": shape, "data_offsets": place}
        text = json.dumps(header).encode()
        text += b" " * (-len(text) % 8)
        with (folder / f"model-{number + 1:05}-of-{shards:05}.safetensors").open("wb") as file:
            file.writelines([len(text).to_bytes(8, "little"), text, *(one.data for one in own)])
    return folder
