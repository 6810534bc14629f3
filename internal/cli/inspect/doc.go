// Package inspect lists the jobs, snapshots, models and versions in an object store and verifies
// their checksums.
//
// Look reads a store's records and, with Options.Verify, every file;
// unreferenced files are listed in Report.LeftOver. A damaged record or blob is listed in
// Report.Damage, and the rest is reported as usual.
//
// Nothing is written or locked, so a store in use may be inspected. Data committed during the
// inspection may be missing from the report.
package inspect
