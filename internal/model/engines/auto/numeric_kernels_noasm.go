//go:build !amd64 || noasm || amd64.v3

package auto

// useAssembly is false, because this build has only the plain loops.
const useAssembly = false

const absent = "auto: this build has no assembly"

func toCellsAMD64(*uint16, *int32, int, *uint8, int, *int, int)            { panic(absent) }
func fourDotsAVX2(_, _, _ *float64, _, _ int)                              { panic(absent) }
func oneDotAVX2(_, _, _ *float64, _, _ int)                                { panic(absent) }
func addOuterAVX2(_, _ *float64, _ float64, _ int)                         { panic(absent) }
func addMomentsAVX2(_, _, _ *float64, _, _ float64, _ int)                 { panic(absent) }
func narrowAVX2(*float32, *float64, int)                                   { panic(absent) }
func countEdgesAVX2(_ *uint8, _, _ *float32, _ int)                        { panic(absent) }
func backUnitsAVX2(_, _, _, _ *float32, _ float32)                         { panic(absent) }
func gradientsAVX2(_, _, _, _, _ *float32, _ int)                          { panic(absent) }
func histogramAVX2(*float32, *int32, int, *uint16, int, *float32)          { panic(absent) }
func findLeavesAMD64(_ *uint8, _, _ *int32, _ int)                         { panic(absent) }
func addLeavesAMD64(*float32, *int32, int, *uint8, int, *uint16, *float32) { panic(absent) }
