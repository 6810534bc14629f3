//go:build !linux

package fileblob

import "os"

func uncache(string) {}

func writeBehind(*os.File, int64, int64) {}
