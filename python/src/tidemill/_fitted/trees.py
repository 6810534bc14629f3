"""Restores the parts of scikit-learn's trees that skl2onnx loses."""

from __future__ import annotations

from typing import Any

import numpy as np


def route_missing(model: Any, converted: Any) -> None:
    """Makes the nodes of a converted tree or forest send missing values to the same side as the model does."""
    trees = [getattr(t, "tree_", None) for t in getattr(model, "estimators_", [model])]
    ensembles = [n for n in converted.graph.node if n.op_type.startswith("TreeEnsemble")]
    if len(ensembles) != 1 or not all(hasattr(t, "missing_go_to_left") for t in trees):
        return
    left = [t.missing_go_to_left for t in trees if t]
    lists = {a.name: a.ints for a in ensembles[0].attribute}
    nodes = zip(lists["nodes_treeids"], lists["nodes_nodeids"], strict=True)
    lists["nodes_missing_value_tracks_true"][:] = [int(left[tree][node] != 0) for tree, node in nodes]


def lightgbm_text(model: Any) -> str:
    """Returns a HistGradientBoosting model in LightGBM's format, which supports its categorical splits and link functions."""
    outputs = model.n_trees_per_iteration_
    objective = "poisson" if model.loss in ("poisson", "gamma") else "regression"
    if hasattr(model, "classes_"):
        objective = "binary" if outputs == 1 else "multiclass"
    names = " ".join(f"Column_{i}" for i in range(model.n_features_in_))
    trees = [{"leaf_value": [float(base)]} for base in np.ravel(model._baseline_prediction)]
    trees += [_tree(predictor) for iteration in model._predictors for predictor in iteration]
    lines = ["tree", f"num_tree_per_iteration={outputs}", f"objective={objective}", f"feature_names={names}"]
    for k, tree in enumerate(trees):
        lines += [f"Tree={k}", *(f"{key}={' '.join(map(str, values))}" for key, values in tree.items())]
    return "\n".join([*lines, "end of trees\n"])


def _tree(predictor: Any) -> dict[str, list[Any]]:
    leaf = predictor.nodes["is_leaf"] != 0
    number = np.where(leaf, -np.cumsum(leaf), np.cumsum(~leaf) - 1)
    splits = predictor.nodes[~leaf]
    categorical, missing_left = splits["is_categorical"] != 0, splits["missing_go_to_left"] != 0
    # LightGBM always sends a missing category right, so a split that sends it left is mirrored.
    mirrored = categorical & missing_left
    sets = predictor.raw_left_cat_bitsets[splits["bitset_idx"][categorical]]
    sets = np.where(mirrored[categorical, None], ~sets, sets)
    return {
        "split_feature": splits["feature_idx"].tolist(),
        "threshold": np.where(categorical, np.cumsum(categorical) - 1, splits["num_threshold"]).tolist(),
        "decision_type": np.where(categorical, 1, 8 + 2 * missing_left).tolist(),
        "left_child": number[np.where(mirrored, splits["right"], splits["left"])].tolist(),
        "right_child": number[np.where(mirrored, splits["left"], splits["right"])].tolist(),
        "leaf_value": predictor.nodes["value"][leaf].tolist(),
        "cat_boundaries": list(range(0, sets.size + 1, sets.shape[1])),
        "cat_threshold": sets.ravel().tolist(),
    }
