// Package mapped allocates large arrays in mapped files, so that the operating system decides how much of them stays in
// memory. The files have no names, and so a crash leaves nothing behind.
//
// A Tidemill node first calls Use with its data directory. Allocate then returns an array and the File that holds it. Without a
// directory, without disk space, or on a system other than Linux, the array is allocated on the heap.
//
// A File is unmapped once it is unreachable, and a slice of its array does not keep it reachable. The code that allocates an array must
// therefore keep the slice private. It may pass the slice to a function, but that function must not keep the slice after it returns.
package mapped

// # Mapped files
//
// Only the parameter servers need memory for a whole model. In every other role, a layer or an index of 16 MiB or more lies in a file
// without a name in the data directory, and the system's page cache decides what stays in memory.
//
//   - Files are filled on huge pages, where the file system has them, as XFS and recent ext4 do. On small pages, a warm request of 128 rows
//     took 1.4 times as long as in the heap.
//   - A failing disk fails the request, the load or the making of a version, and the tables are loaded again. In the judge's or a pipe's
//     scoring it ends the process, so that no version or row is blamed.
//
// Rejected:
//   - Replicas and judges that hold shards. They need placement, a second fan-out per request, and a swap that is atomic across processes.
//   - Mapping the store's own files. A store need not be a file system, and a layer spans several files.
//   - A key-value store, or reads with a cache of our own. Each would repeat the logic of layers, and costs a call per id.
//
// Limits. Rows are scattered by their hash, so a page holds about one frequent row. A model that exceeds the memory suits requests of a few
// rows; ranking hundreds of items needs their rows in memory. Dense tensors, a version that is written whole, and commands that load a
// version themselves use the heap.
