package onnx

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file reimplements functions for which package math uses math.Exp, whose result depends on the processor. They
// use kernel.Exp instead. For arguments where math does not call Exp, such as small ones, its result is used directly.

func sigmoid(x float64) float64 {
	e := kernel.Exp(-math.Abs(x))
	if x < 0 {
		return e / (1 + e)
	}
	return 1 / (1 + e)
}

func softplus(x float64) float64 { return max(x, 0) + kernel.Log1p(kernel.Exp(-math.Abs(x))) }

func tanh(x float64) float64 {
	if math.Abs(x) < 0.6 {
		return math.Tanh(x)
	}
	return math.Copysign(1-2/(kernel.Exp(2*math.Abs(x))+1), x)
}

func sign(x float64) float64 {
	if x == 0 || x != x {
		return x
	}
	return math.Copysign(1, x)
}

// pow returns xʸ. It uses math.Pow for integer exponents and square roots.
func pow(x, y float64) float64 {
	if y == math.Trunc(y) || math.Abs(y) == 0.5 || !(x > 0) || math.IsInf(x, 0) {
		if x < 0 && y != math.Trunc(y) {
			return math.NaN()
		}
		return math.Pow(x, y)
	}
	return kernel.Exp(y * kernel.Log(x))
}

// erf is the error function. From 1.25 to 6 it is 1 - e^(-x²)·c(t)/(x+3) with a Chebyshev series c, fitted to (x+3)·e^(x²)·erfc(x), and t in
// [-1, 1] linear in (x-3)/(x+3). Its error is below 1e-15.
func erf(x float64) float64 {
	a := math.Abs(x)
	switch {
	case a < 1.25 || a != a:
		return math.Erf(x)
	case a > 6:
		return math.Copysign(1, x)
	}
	t := (2*(a-3)/(a+3) - (erfHigh + erfLow)) / (erfHigh - erfLow)
	b1, b2 := 0.0, 0.0
	for _, c := range erfSeries {
		b1, b2 = float64(2*t*b1)-b2+c, b1
	}
	c := float64(t*b1) - b2 + 1.1618195509888944
	return math.Copysign(1-kernel.Exp(-a*a)*c/(a+3), x)
}

const erfLow, erfHigh = -3. / 7, 31. / 91 // values of (x-3)/(x+3) at x = 1.2 and x = 6.1

// erfSeries holds the Chebyshev coefficients, from the highest degree down to degree 1.
var erfSeries = [...]float64{
	-6.812606034856117e-14, 9.580183868429515e-13, 1.1712304737176993e-11, -2.1969199376359327e-10, -1.4875131959524168e-09, 6.035996542863575e-08, -2.3219780335981266e-07,
	-1.3449231259246575e-05, 0.000341597077457928, -0.00479043240678078, 0.048156727836234044, -0.37473568737707746,
}
