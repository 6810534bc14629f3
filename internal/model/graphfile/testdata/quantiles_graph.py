"""Writes quantiles.graph, a model with a loss of its own. Run it in this folder."""

import torch
from torch import nn

import tidemill.torch


class Quantiles(nn.Module):
    def __init__(self):
        super().__init__()
        self.days, self.top = nn.Embedding(7, 1), nn.Linear(2, 3)

    def forward(self, x, hour):
        return self.top(torch.cat([x[:, None], self.days(hour // 24)], 1))


def pinball(out, rows):
    levels, error = torch.tensor([0.1, 0.5, 0.9]), rows["y"][:, None] - out
    return torch.maximum(levels * error, (levels - 1) * error).mean(1)


torch.manual_seed(1)
example = {"x": torch.randn(8), "hour": torch.arange(8) * 20, "y": torch.randn(8)}
tidemill.torch.export(Quantiles(), "quantiles.graph", example=example, objective=pinball)
