"""Writes pytorch.graph, and prints what its model predicts for user 5 and item 1. It was run with PyTorch 2.16."""

import tidemill.torch
import torch
from torch import nn


class Teams(nn.Module):
    def __init__(self):
        super().__init__()
        self.users, self.items = nn.Embedding(12, 4), nn.Embedding(6, 4)
        self.attention = nn.MultiheadAttention(4, 2, dropout=0.1, batch_first=True)
        self.top = nn.Sequential(nn.Conv1d(2, 4, 3), nn.BatchNorm1d(4), nn.GELU(), nn.Flatten(), nn.Linear(8, 3))

    def forward(self, user, item):
        x = torch.stack([self.users(user), self.items(item)], 1)
        return self.top(x + self.attention(x, x, x)[0])


torch.manual_seed(1)
model, loss = Teams(), nn.CrossEntropyLoss()
optimizer = torch.optim.Adam(model.parameters(), lr=0.01)
for _ in range(40):
    user, item = torch.randint(12, (64,)), torch.randint(6, (64,))
    optimizer.zero_grad()
    loss(model(user, item), (user // 4 + item // 5) % 3).backward()
    optimizer.step()
values = {"user": range(12), "item": range(6)}
tidemill.torch.export(model, "pytorch.graph", loss=loss, example=(user, item), values=values, optimizer=optimizer)
print(model.eval()(torch.tensor([5]), torch.tensor([1])).softmax(1).tolist())
