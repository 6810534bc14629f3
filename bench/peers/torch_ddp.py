"""PyTorch: the DeepFM of torch_peer.py on two ranks, with DistributedDataParallel over gloo.

Each rank holds the whole model and computes half of every batch. The embedding table has sparse gradients, which gloo
gathers from all ranks. The dense part is compiled. The sparse Adagrad step is written by hand on the coalesced
gradient. Compilation and warm-up are not timed.
"""

import socket
from datetime import timedelta
from typing import Any

import numpy as np
import torch
import torch.distributed as dist

import delayed
import peer
import torch_peer
from delayed import DENSE_RATE, SPARSE_INITIAL, SPARSE_RATE


class ProxyStore(dist.Store):
    """A store in which gloo publishes the port of a delay proxy instead of the port that it listens on."""

    def __init__(self, inner: dist.Store, host: str) -> None:
        super().__init__()
        self.inner, self.host = inner, host

    def set(self, key: str, value: Any) -> None:
        # A sockaddr_in has the port in the two bytes before the IP address.
        data = bytes(value)
        at = data.find(socket.inet_aton(self.host))
        if at >= 2:
            port = delayed.proxy_port(self.host, int.from_bytes(data[at - 2 : at], "big"))
            data = data[: at - 2] + port.to_bytes(2, "big") + data[at:]
        self.inner.set(key, data)

    def get(self, key: str) -> bytes:
        return self.inner.get(key)

    def add(self, key: str, value: int) -> int:
        return self.inner.add(key, value)

    def check(self, keys: list[str]) -> bool:
        return self.inner.check(keys)

    def wait(self, keys: list[str], *timeout: timedelta) -> None:
        self.inner.wait(keys, *timeout)


def join(rank: int, store: ProxyStore) -> None:
    """Joins the process group. Each rank has its own IP address, because gloo compares them to choose the side that dials."""

    def gloo(store_of_group: dist.Store, rank: int, size: int, timeout: timedelta) -> dist.ProcessGroupGloo:
        options = dist.ProcessGroupGloo._Options()
        options._devices, options._timeout = [dist.ProcessGroupGloo.create_device(hostname=store.host)], timeout
        return dist.ProcessGroupGloo(store_of_group, rank, size, options)

    dist.Backend.register_backend("delayed", gloo, devices=["cpu"])
    dist.init_process_group("delayed", store=store, rank=rank, world_size=delayed.WORKERS)


class DeepFM(torch.nn.Module):
    def __init__(self, bits: int) -> None:
        super().__init__()
        single = torch_peer.DeepFM(bits)  # seeded, so all ranks start with the same weights
        self.table = torch.nn.Embedding.from_pretrained(single.w, freeze=False, sparse=True)
        self.accum = single.wa.fill_(SPARSE_INITIAL)
        self.dense = torch.nn.ParameterList(single.dense)

    def forward(self, y: torch.Tensor, x: torch.Tensor, ids: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        mean, p = torch_peer.compiled(y, x, self.table(ids), *self.dense)
        return mean, p

    @torch.no_grad()
    def update_table(self, batch: int) -> None:
        """Takes an Adagrad step on the rows that have a gradient, which is scaled from the batch's mean to its sum."""
        sparse = self.table.weight.grad.coalesce()
        ids, grad = sparse.indices()[0], sparse.values() * batch
        accum = self.accum.index_select(0, ids).addcmul_(grad, grad)
        self.accum.index_copy_(0, ids, accum)
        rows = self.table.weight.index_select(0, ids).addcdiv_(grad, accum.sqrt_(), value=-SPARSE_RATE)
        self.table.weight.index_copy_(0, ids, rows)


def main() -> None:
    a = delayed.arguments(__doc__).parse_args()
    torch.set_num_threads(a.threads)
    torch.set_flush_denormal(True)  # Adam's moments of inactive units decay to denormals, which are slow
    store = ProxyStore(dist.FileStore(str(a.shared / "store"), delayed.WORKERS), f"127.0.0.{2 + a.task}")
    join(a.task, store)
    y, x, ids = (torch.from_numpy(t) for t in peer.load(a.rows))
    ids = ids.long()
    n, share = len(y) // a.batch * a.batch, a.batch // delayed.WORKERS
    model = DeepFM(a.bits)
    ddp = torch.nn.parallel.DistributedDataParallel(model, init_sync=False, gradient_as_bucket_view=True)
    optimizer = torch.optim.Adam(model.dense, lr=DENSE_RATE, fused=True)

    def gradients(first: int) -> torch.Tensor:
        """Computes and averages the gradients of the batch that begins at row `first`. Returns this rank's predictions."""
        model.zero_grad()
        lo = first + a.task * share
        mean, p = ddp(y[lo : lo + share], x[lo : lo + share], ids[lo : lo + share])
        mean.backward()
        return p.detach()

    for _ in range(3):  # warm-up: compile, and let DDP arrange its buckets
        gradients(0)
    dist.barrier()
    if a.task == 0:
        delayed.ask(clock="start")
    clock = peer.Clock()
    parts = []
    for first in range(0, n, a.batch):
        parts.append(gradients(first))
        optimizer.step()
        model.update_table(a.batch)
    took = clock.read()
    if a.task == 0:
        delayed.ask(clock="stop")
    own = torch.stack(parts)
    both = [torch.empty_like(own) for _ in range(delayed.WORKERS)]
    dist.all_gather(both, own)
    if a.task == 0:
        scores, tail = np.concatenate(both, axis=1).reshape(-1), peer.last_tenth(n)
        peer.say(n, took, peer.auc(scores[tail:], y.numpy()[tail:n]), threads=a.threads, version=torch.__version__)
    delayed.idle()


if __name__ == "__main__":
    main()
