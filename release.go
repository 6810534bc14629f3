package tidemill

// Release is the program's version number, which snapshots record. The Makefile reads it from this line. The Helm chart and the Python
// package repeat it, which TestOneVersionNumber checks.
const Release = "0.2.0"
