package serving

// Verbs lists the verbs of requests.
//
// Deprecated: Use the constants of type Verb.
func Verbs() []Verb { return []Verb{Probe, Describe, Predict} }
