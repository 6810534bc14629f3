// Package hugepage asks the operating system to back large, randomly accessed tables with huge
// pages. With small pages, address translation takes about as long as the memory access itself.
package hugepage
