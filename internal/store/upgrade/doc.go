// Package upgrade turns the records of earlier releases into current ones. It is the only package that knows their formats, and
// its functions are pure.
//
// Releases up to 85f9f36 stored an edition of the learning rules, from 0 to 7, in the member "rules" of a spec. The decoders of job
// records, manifests and pipe records pass such a record to this package, which states what its edition means as the fields of
// tidemill.Former. Versions are never rewritten. A job is converted once, before it trains another row (ForTraining).
//
// A change to learning needs nothing here. A change to the meaning of stored state raises the format of the records that hold it,
// and adds a field to tidemill.Former, the step that sets it, and a case to cmd/tidemill/testdata/releases.
package upgrade
