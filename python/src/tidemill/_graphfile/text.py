"""Reads the argument `tokenizer`, and turns the example's texts into ids."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np
import pyarrow as pa

from . import EXAMPLE_ROWS, Values, refuse

LONGEST = 4096
GIVE_BERT = "give a fast tokenizer of the BERT family from the package transformers or tokenizers, or put ids into the topic"

PROBES = ("", "Größe: 3½ İstanbul café\u00a0naïve", "don't e-mail\t$5+tax 東京 🙂 [MASK]", "x" * 120, "unbelievably " * 2100)
"""Texts on which the ids are compared in addition to the example's."""


@dataclass
class Texts:
    """An example whose texts are ids, and the tokenizer that has made them."""

    example: Any
    names: list[str]  # the inputs that held texts
    vocabulary: list[str | None]  # the piece of each id
    padding: int  # the id at empty positions
    settings: dict[str, Any]

    def values(self, given: Values | None) -> Values:
        return {**dict.fromkeys(self.names, self.vocabulary), **(given or {})}

    def parts(self) -> dict[str, bytes]:
        return {"tokenizer.json": json.dumps(self.settings).encode()} if self.names else {}


def tokenize(example: Any, tokenizer: Any) -> Texts:
    """Replaces each column of texts in an example by its ids. A list of texts is the column `text`. `tokenizer` may be None."""
    if tokenizer is None:
        return Texts(example, [], [], 0, {})
    backend = getattr(tokenizer, "backend_tokenizer", tokenizer)
    backend = getattr(backend, "_tokenizer", backend)
    if not hasattr(backend, "to_str"):
        raise refuse(f"the tokenizer is a {type(tokenizer).__name__}", GIVE_BERT)
    length = (backend.truncation or {}).get("max_length", 0) if backend is tokenizer else 0
    length = getattr(tokenizer, "model_max_length", length or (backend.truncation or {}).get("max_length", 0))
    if not 2 < length <= LONGEST:
        raise refuse(
            "the tokenizer does not say how many pieces a text may have", "set its model_max_length, or enable_truncation"
        )
    ids = backend.get_vocab()
    settings = settings_of(json.loads(backend.to_str()), backend.encode("").tokens)
    padding = getattr(tokenizer, "pad_token_id", None) or (backend.padding or {}).get("pad_id", 0)
    columns = columns_of(example)
    names = [name for name, rows in columns.items() if len(rows) and isinstance(rows[0], str)]
    if not names:
        raise refuse("tokenizer is given, and example has no column of texts", 'give example={"text": [some texts]}')
    own = built(settings, ids, length)
    for name in names:
        texts = [*map(str, columns[name]), *PROBES]
        wanted = encode(tokenizer, texts, length)
        for text, want, got in zip(texts, wanted, own.encode_batch(texts), strict=True):
            if want != got.ids:
                raise refuse(f"the job would give the text {text[:60]!r} other ids than the tokenizer does", GIVE_BERT)
        columns[name] = np.array([row + [padding] * (length - len(row)) for row in wanted[: -len(PROBES)]])
    pieces = {i: piece for piece, i in ids.items()}
    return Texts(columns, names, [pieces.get(i) for i in range(max(pieces) + 1)], padding, settings)


def columns_of(example: Any) -> dict[str, Any]:
    if isinstance(example, (pa.Table, pa.RecordBatch)):
        example = {name: example[name].to_numpy(zero_copy_only=False) for name in example.column_names}
    elif hasattr(example, "columns"):
        example = {str(name): example[name].to_numpy() for name in example.columns}
    elif not isinstance(example, Mapping):
        example = {"text": [] if example is None else list(example)}
    return {name: (rows.to_numpy() if hasattr(rows, "iloc") else rows)[:EXAMPLE_ROWS] for name, rows in example.items()}


def settings_of(described: Mapping[str, Any], around: list[str]) -> dict[str, Any]:
    """Returns the part tokenizer.json, given a tokenizer's own description and its pieces for an empty text."""
    model, normalizer = described["model"], described["normalizer"] or {}
    steps = [model["type"], normalizer.get("type"), (described["pre_tokenizer"] or {}).get("type")]
    if steps != ["WordPiece", "BertNormalizer", "BertPreTokenizer"] or not normalizer["clean_text"] or len(around) < 2:
        raise refuse(f"the tokenizer is made of {', '.join(map(str, steps))}, and a job runs only BERT's WordPiece", GIVE_BERT)
    if any(added[key] for added in described["added_tokens"] for key in ("normalized", "single_word")):
        raise refuse("the tokenizer has added tokens that are not special", "add them with special_tokens=True")
    return {
        "pieces": list(model["vocab"]),
        "special": [added["content"] for added in described["added_tokens"]],
        "unknown": model["unk_token"],
        "first": around[0],
        "last": around[1],
        "prefix": model["continuing_subword_prefix"],
        "longest_word": model["max_input_chars_per_word"],
        "lowercase": normalizer["lowercase"],
        "strip_accents": normalizer["lowercase"] if normalizer["strip_accents"] is None else normalizer["strip_accents"],
        "split_chinese": normalizer["handle_chinese_chars"],
    }


def built(settings: Mapping[str, Any], ids: Mapping[str, int], length: int) -> Any:
    """Returns the tokenizer that the settings describe."""
    from tokenizers import Tokenizer, models, normalizers, pre_tokenizers, processors

    s = settings
    own = Tokenizer(
        models.WordPiece(
            dict(ids), unk_token=s["unknown"], max_input_chars_per_word=s["longest_word"], continuing_subword_prefix=s["prefix"]
        )
    )
    own.normalizer = normalizers.BertNormalizer(True, s["split_chinese"], s["strip_accents"], s["lowercase"])
    own.pre_tokenizer = pre_tokenizers.BertPreTokenizer()
    own.post_processor = processors.BertProcessing((s["last"], ids[s["last"]]), (s["first"], ids[s["first"]]))
    own.add_special_tokens(s["special"])
    own.enable_truncation(length)
    return own


def encode(tokenizer: Any, texts: list[str], length: int) -> list[list[int]]:
    """Returns the ids that the user's tokenizer gives, without padding."""
    if callable(tokenizer):
        return list(tokenizer(texts, truncation=True, max_length=length)["input_ids"])
    return [[i for i, kept in zip(e.ids, e.attention_mask, strict=True) if kept] for e in tokenizer.encode_batch(texts)]
