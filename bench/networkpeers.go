package bench

import "context"

func (b *networkBench) peers(context.Context) error { return nil }
