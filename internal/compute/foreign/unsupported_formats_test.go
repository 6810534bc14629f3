package foreign

import (
	"errors"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// Files in a library's default format are recognized, and the error gives the line of Python that exports a supported
// format.
func TestMistakenFiles(t *testing.T) {
	torch := "\x80\x02\x8a\nl\xfc\x9cF\xf9 j\xa8P\x19.\x80\x02M\xe9\x03.\x80\x02ctorch._utils\n_rebuild"
	for _, c := range []struct{ what, data, says, write string }{
		{"nothing", "", "empty", "export it again"},
		{"a pickle", "\x80\x04\x95\x10\x00sklearn.linear_model", "can run code and is not supported", "skl2onnx.to_onnx"},
		{"a pickle of another protocol", "\x80\x05\x95lightgbm.sklearn", "can run code and is not supported", "save_model('model.txt')"},
		{"torch.save", "PK\x03\x04\x00\x00archive/data.pkl", "torch.save", "torch.onnx.export"},
		{"torch.save, before 1.6", torch, "torch.save", "external_data=False"},
		{"CatBoost", "CBM1\x10\x00\x00", "CatBoost", "format='onnx'"},
		{"CatBoost's JSON", `{"features_info": {}, "oblivious_trees": []}`, "CatBoost", "format='onnx'"},
		{"Keras", "PK\x03\x04\x14\x00metadata.json config.json", "Keras", "model.export('model.onnx', format='onnx')"},
		{"HDF5", "\x89HDF\r\n\x1a\n\x00", "HDF5", "model.export"},
		{"joblib with compression", "\x78\x9c\x00", "compressed", "skl2onnx"},
		{"an old XGBoost", "binf\x00\x00\x00?", "before 1.0", "save_model('model.json')"},
		{"PMML", `<?xml version="1.0"?><PMML>`, "PMML", "skl2onnx"},
		{"some JSON", `{"a": 1}`, "not an XGBoost model", "booster.save_model"},
		{"a table", "a,b\n1,2\n", "not an ONNX model", ""},
		{"LightGBM without trees", "tree\nversion=v4\n", "no trees", ""},
	} {
		_, err := Read([]byte(c.data))
		if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), c.says) || !strings.Contains(err.Error(), c.write) {
			t.Errorf("%s: %v; want %q and %q", c.what, err, c.says, c.write)
		}
	}
}
