"""Writes logs of events as csv files, and prints how well other recommenders predict their last 30 %, as a line of JSON.

Each event is predicted from its user's whole history, on the whole catalogue. The peers made of counts learn each event at once.
EASE, ALS and BPR are trained again six times. Each peer is reported with the settings and the treatment of seen items that are
best on the measured events themselves, so every choice favours the peers.
"""

import argparse
import collections
import json
import zlib
from pathlib import Path

import numpy as np
import pandas as pd
import scipy.sparse
from implicit.cpu.als import AlternatingLeastSquares
from implicit.cpu.bpr import BayesianPersonalizedRanking

TOP = 10
RETRAININGS = 6
EASE_ITEMS = 3000  # its matrix is dense, so it gets only the most popular items
FACTORS = 64
TREATMENTS = ["as scored", "seen items left out", "last item first", "three most repeated first"]


def find_logs(folder):
    """Returns the path of each log by its name: MovieLens, and each table with the columns ts, user and item."""
    logs = {}
    for path in sorted([*folder.glob("*.csv"), *folder.glob("*.csv.gz")]):
        if path.name == "ml-100k-events.csv":
            logs["movies"] = path
        elif list(pd.read_csv(path, nrows=0).columns) == ["ts", "user", "item"]:
            logs[path.name.split(".")[0]] = path
    return logs


def read_log(name, path):
    log = pd.read_csv(path, usecols=[0, 1, 2], dtype=str)
    log.columns = ["ts", "user", "item"]
    if name != "movies":
        return log
    order = [zlib.crc32(f"{u},{i}".encode()) for u, i in zip(log.user, log.item, strict=True)]  # of events with equal times
    return log.iloc[np.lexsort((order, log.ts.astype(int)))].reset_index(drop=True)


class Event:
    """One measured event. past lists its user's earlier items, newest first."""

    def __init__(self, item, past):
        self.item, self.past = item, np.array(past[::-1], dtype=np.int64)
        self.seen, places = np.unique(self.past, return_inverse=True)
        self.most_repeated = self.seen[np.argsort(-np.bincount(places, np.arange(1, len(past) + 1) ** -0.5))[:3]]

    def ranks(self, scores, popularity):
        """Returns the number of items before the event's own, for each treatment. Popularity breaks ties."""
        if self.item >= len(scores):
            return [TOP] * len(TREATMENTS)
        own = scores[self.item]
        before = (scores > own) | (scores == own) & (popularity >= popularity[self.item])
        before[self.item] = False
        rank, known = np.count_nonzero(before), self.seen[self.seen < len(scores)]
        ranks = [rank, TOP if self.item in known else rank - np.count_nonzero(before[known])]
        for first in (self.past[:1].tolist(), self.most_repeated.tolist()):
            moved = sum(i >= len(scores) or not before[i] for i in first)
            ranks.append(first.index(self.item) if self.item in first else rank + moved)
        return ranks


class Counts:
    """The peers that are made of counts."""

    def __init__(self, items):
        self.rows, self.known = 0, 0
        self.half_lives = np.array([1e3, 1e4, 1e9])
        self.popularity = np.zeros((len(self.half_lives), items))
        self.followers = np.zeros((items, items), np.float32)
        self.together = np.zeros((items, items), np.float32)
        self.users_of = collections.defaultdict(list)
        self.user_count = np.zeros(items, np.float32)
        self.items_of = collections.defaultdict(list)

    def learn(self, user, item, past):
        self.rows += 1
        self.known = max(self.known, item + 1)
        self.popularity[:, item] += 2 ** (self.rows / self.half_lives)
        for place, earlier in enumerate(past[:-11:-1]):
            self.followers[earlier, item] += 1 / (place + 1)
        seen = self.items_of[user]
        if item not in seen:
            self.together[seen, item] += 1
            self.together[item, seen] += 1
            self.user_count[item] += 1
            self.users_of[item].append(user)
            seen.append(item)

    def scores(self, user, past):
        """Yields the name, the settings and the scores of each peer."""
        n, places = self.known, np.arange(1, len(past) + 1, dtype=np.float32)
        for half_life, counts in zip(self.half_lives, self.popularity, strict=True):
            yield "popularity", f"half-life of {half_life:,.0f} rows", counts[:n]
        for power in (0, 0.6, 1.2):
            yield "repeats", f"place^-{power}", np.bincount(past, places**-power, n)
        for last in (1, 10):
            yield "sequential rules", f"last {last}", 1 / places[:last] @ self.followers[past[:last], :n]
        norms = (self.user_count[:n] + 5) ** -0.5
        for last in (1, 10, 50):
            yield "item-kNN", f"last {last}", norms[past[:last]] * places[:last] ** -0.5 @ self.together[past[:last], :n] * norms
        for last in (5, 20):
            yield "V-SKNN", f"last {last}", self.neighbours_scores(user, past[:last])

    def neighbours_scores(self, user, past):
        """Scores the items of the 100 most similar among the recent users of the history's items."""
        items, places = np.unique(past, return_index=True)
        others = [self.users_of[item][-500:] for item in items]
        users = np.concatenate([[user], *others]).astype(np.int64)
        places = np.repeat([0, *places], [1, *map(len, others)])
        users, of = np.unique(users, return_inverse=True)
        nearest = np.full(len(users), len(past))
        np.minimum.at(nearest, of, places)
        sizes = np.array([len(self.items_of[other]) + 1e-9 for other in users.tolist()])
        similarity = np.bincount(of, 1 - places / max(1, len(past))) / np.sqrt(sizes) * (users != user)
        scores = np.zeros(self.known)
        for k in np.argsort(-similarity)[:100]:
            scores[self.items_of[users[k]]] += similarity[k] / (nearest[k] + 1)
        return scores


def profile_matrix(events, items, last, power):
    """Returns a row for each event, with a weight for each of its last items that is known."""
    pasts = [event.past[:last] for event in events]
    weights = np.concatenate([np.arange(1.0, len(past) + 1) ** -power for past in pasts]).astype(np.float32)
    rows, columns = np.repeat(np.arange(len(events)), [len(past) for past in pasts]), np.concatenate(pasts)
    known = columns < items
    return scipy.sparse.csr_matrix((weights[known], (rows[known], columns[known])), (len(events), items))


def trained_scores(seen, popularity, users, events):
    """Yields the name, the settings and the scores of each trained peer. seen has a row for each user."""
    items = seen.shape[1]
    profiles = {"whole history": profile_matrix(events, items, None, 0).sign(), "recent history": profile_matrix(events, items, 30, 1)}
    top = np.argsort(-popularity)[:EASE_ITEMS]
    gram = (seen[:, top].T @ seen[:, top]).toarray()
    for penalty in (30, 300):
        inverse = np.linalg.inv(gram + penalty * np.eye(len(top), dtype=np.float32))
        weights = np.eye(len(top), dtype=np.float32) - inverse / np.diag(inverse)
        for name, profile in profiles.items():
            scores = np.full((len(events), items), -1e9, np.float32)
            scores[:, top] = profile[:, top] @ weights
            yield "EASE", f"penalty {penalty}, {name}", scores

    als = AlternatingLeastSquares(FACTORS, 10, alpha=5, iterations=8, random_state=1, num_threads=1)
    als.fit(seen, show_progress=False)
    factors = als.item_factors
    yield "ALS", "trained user", als.user_factors[users] @ factors.T
    for name, profile in profiles.items():
        yield "ALS", name, profile @ factors @ np.linalg.inv(factors.T @ factors + 10 * np.eye(FACTORS)) @ factors.T

    bpr = BayesianPersonalizedRanking(FACTORS, 0.05, 0.01, iterations=30, random_state=1, num_threads=1)
    bpr.fit(seen, show_progress=False)
    yield "BPR", "trained user", bpr.user_factors[users] @ bpr.item_factors.T
    factors = bpr.item_factors[:, :-1]  # the last one is the item's bias
    yield "BPR", "recent history", profiles["recent history"] @ factors @ factors.T


def measure(name, path, folder, every):
    log = read_log(name, path)
    file = folder / f"{name}.csv"
    log.assign(ts=pd.to_datetime(log.ts.astype(int), unit="s", utc=True)).to_csv(file, index=False)
    users, items = pd.factorize(log.user)[0], pd.factorize(log.item)[0]
    first = len(log) * 7 // 10
    ranks = collections.defaultdict(list)

    counts, pasts, events = Counts(items.max() + 1), collections.defaultdict(list), {}
    for row, (user, item) in enumerate(zip(users.tolist(), items.tolist(), strict=True)):
        if row >= first and (row - first) % every == 0:
            event = events[row] = Event(item, pasts[user])
            for peer, settings, scores in counts.scores(user, event.past):
                ranks[peer, settings].append(event.ranks(scores, counts.popularity[1, : counts.known]))
        counts.learn(user, item, pasts[user])
        pasts[user].append(item)

    for rows in np.array_split(list(events), RETRAININGS):
        n, part = rows[0], [events[row] for row in rows]
        seen = scipy.sparse.csr_matrix((np.ones(n, np.float32), (users[:n], items[:n])), (users.max() + 1, items[:n].max() + 1)).sign()
        popularity = np.bincount(items[:n], 2 ** ((np.arange(n) - n) / 1e4))
        for peer, settings, scores in trained_scores(seen, popularity, users[rows], part):
            ranks[peer, settings] += [event.ranks(row, popularity) for event, row in zip(part, scores, strict=True)]
    return {"set": name, "file": str(file), "first": first, "events": len(events), "peers": best_variants(ranks)}


def best_variants(ranks):
    best = {}
    for (peer, settings), of_events in ranks.items():
        for treatment, rank in zip(TREATMENTS, np.array(of_events).T, strict=True):
            ndcg = np.mean((rank < TOP) / np.log2(rank + 2))
            personal = peer == "popularity" and treatment.endswith("first")
            if not personal and (peer not in best or ndcg > best[peer]["ndcg"]):
                best[peer] = {"hit_rate": np.mean(rank < TOP), "ndcg": ndcg, "variant": f"{settings}; {treatment}"}
    return best


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="where the files are written")
    parser.add_argument("--data", type=Path, required=True, help="the folder with the logs")
    parser.add_argument("--every", type=int, default=1, help="measure one in so many events")
    parser.add_argument("--sets", nargs="+")
    args = parser.parse_args()
    logs = find_logs(args.data)
    if not logs:
        parser.error(f"{args.data} has no ml-100k-events.csv, and no csv file with the columns ts, user and item")
    for name in args.sets or []:
        if name not in logs:
            parser.error(f"there is no set {name}; choose from {', '.join(logs)}")
    print(json.dumps([measure(name, logs[name], args.folder, args.every) for name in args.sets or logs]))
