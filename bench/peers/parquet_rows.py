"""Reads the raw rows from clicks.parquet and makes the arrays that peer.load returns, chunk by chunk.

pyarrow decodes the file on all cores. A thread reads and transforms ahead of the training. Numbers and ids are transformed with
whole-column NumPy operations, and a column with few distinct values hashes each of them once per chunk.
"""

import os
import queue
import threading
from collections.abc import Iterator

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

Chunk = tuple[np.ndarray, np.ndarray, np.ndarray]

NUMBERS = [f"i{i + 1}" for i in range(13)]
CATEGORIES = [f"c{i + 1}" for i in range(26)]
CHUNK_ROWS = 1 << 15
# A column that takes fewer bytes than this per row in the file has few distinct values, and is read as a dictionary.
DICTIONARY_BYTES = 4
ODD = 0x9E3779B97F4A7C15


def hashed(values: pa.StringArray, column: int, bits: int) -> np.ndarray:
    """Multiply-shift hashes of the values that are not null. The values have eight bytes, as Criteo's do, so each is one word."""
    _, offsets, data = values.buffers()
    first, end = np.frombuffer(offsets, np.int32)[[values.offset, values.offset + len(values)]]
    count = len(values) - values.null_count
    if end - first != 8 * count:
        raise ValueError(f"the values of {CATEGORIES[column]} do not have eight bytes each")
    words = np.frombuffer(data, np.uint64, count, first) ^ np.uint64((column + 1) * ODD % 2**64)
    words *= np.uint64(ODD)
    words ^= words >> np.uint64(32)
    words *= np.uint64(ODD)
    words >>= np.uint64(64 - bits)
    return words.astype(np.int32)


def transform(batch: pa.RecordBatch, bits: int) -> Chunk:
    """Returns labels, numbers and ids. Numbers are imputed as in Tidemill's job. A missing category gets its column's index
    as its id."""
    x = np.empty((len(NUMBERS), len(batch)), np.float32)
    for i, name in enumerate(NUMBERS):
        x[i] = batch[name].cast(pa.float32(), safe=False).fill_null(np.expm1(1 + 0.3 * i)).to_numpy()
    np.log1p(x, out=x)
    ids = np.empty((len(CATEGORIES), len(batch)), np.int32)
    for i, name in enumerate(CATEGORIES):
        column = batch[name]
        if pa.types.is_dictionary(column.type):
            ids[i] = pc.take(hashed(column.dictionary, i, bits), column.indices, boundscheck=False).fill_null(i).to_numpy()
        elif column.null_count:
            ids[i] = i
            ids[i][column.is_valid().to_numpy(zero_copy_only=False)] = hashed(column, i, bits)
        else:
            ids[i] = hashed(column, i, bits)
    return batch["clicked"].to_numpy().astype(np.float32), np.ascontiguousarray(x.T), np.ascontiguousarray(ids.T)


def read(folder: str, bits: int, rows: int, size: int) -> Iterator[Chunk]:
    """Yields the first `rows` rows of the file in chunks of `size` rows; the last chunk may be shorter."""
    path = os.path.join(folder, "clicks.parquet")
    metadata = pq.read_metadata(path)
    group = metadata.row_group(0)
    sizes = {c.path_in_schema: c.total_uncompressed_size for c in map(group.column, range(group.num_columns))}
    few = [name for name in CATEGORIES if sizes[name] < DICTIONARY_BYTES * group.num_rows]
    file = pq.ParquetFile(path, metadata=metadata, read_dictionary=few, memory_map=True)
    rest: Chunk | None = None
    for batch in file.iter_batches(size, columns=["clicked", *NUMBERS, *CATEGORIES]):
        y, x, ids = transform(batch, bits)
        if rest is not None:  # a batch ends early at the end of a row group
            y, x, ids = (np.concatenate(pair) for pair in zip(rest, (y, x, ids), strict=True))
        while rows and len(y) >= (n := min(size, rows)):
            yield y[:n], x[:n], ids[:n]
            y, x, ids, rows = y[n:], x[n:], ids[n:], rows - n
        rest = (y, x, ids) if len(y) else None


def prefetched(folder: str, bits: int, rows: int, size: int) -> Iterator[Chunk]:
    """Yields the chunks of `read`, which runs ahead in a separate thread."""
    ahead: queue.Queue[Chunk | Exception | None] = queue.Queue(4)

    def fill() -> None:
        try:
            for chunk in read(folder, bits, rows, size):
                ahead.put(chunk)
            ahead.put(None)
        except Exception as e:
            ahead.put(e)

    threading.Thread(target=fill, daemon=True).start()
    while (item := ahead.get()) is not None:
        if isinstance(item, Exception):
            raise item
        yield item
