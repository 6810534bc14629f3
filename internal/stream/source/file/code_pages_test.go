package file

import (
	"strings"
	"testing"

	"golang.org/x/text/encoding/htmlindex"
)

func TestCodePages(t *testing.T) {
	for _, c := range []struct{ enc, text, want string }{
		{"windows-1251", "Нире Балоти", "windows-1251"},
		{"windows-1251", "Москва,Иван", "windows-1251"},
		{"windows-1251", "город,сумма\nМосква,12\nКазань,5\nСамара,3\n", "windows-1251"},
		{"windows-1251", "Хороший товар,быстрая доставка", "windows-1251"},
		{"windows-1251", "місто,Київ,Львів,їжа", "windows-1251"},
		{"koi8-r", "город,сумма\nМосква,12\nКазань,5\n", "koi8-r"},
		{"ibm866", "город,сумма\nМосква,12\nКазань,5\n", "ibm866"},
		{"gbk", "北京,上海", "gbk"},
		{"gbk", "城市,金额\n北京,12\n上海,5\n广州,3\n深圳,8\n", "gbk"},
		{"gbk", "这个产品很好，我很喜欢", "gbk"},
		{"shift_jis", "東京,大阪", "shift_jis"},
		{"shift_jis", "都市,金額\n東京,12\n大阪,5\n名古屋,3\n", "shift_jis"},
		{"shift_jis", "とても良い商品です", "shift_jis"},
		{"shift_jis", "ビルギナソパ", "shift_jis"},
		{"euc-kr", "도시,금액\n서울,12\n부산,5\n대구,3\n인천,4\n광주,7\n", "euc-kr"},
		{"euc-kr", "정말 좋은 제품입니다. 아주 빠른 배송", "euc-kr"},
		{"big5", "城市,金額\n台北,12\n高雄,5\n台中,3\n", "big5"},
		{"big5", "這個產品很好，我很喜歡", "big5"},
		{"windows-1250", "Łódź,Kraków,Gdańsk", "windows-1250"},
		{"windows-1250", "Příliš žluťoučký kůň", "windows-1250"},
		{"windows-1250", "Győr,Kőszeg,Szűcs", "windows-1250"},
		// these bytes are also plausible Polish, although ź is rare
		{"macintosh", "Zürich,München,Lübeck,Nürnberg", "windows-1250 macintosh"},
		{"macintosh", "Köln,Düsseldorf,Gießen,Fürth", "macintosh"},
		{"macintosh", "Orléans,Besançon,Saint-Étienne,Nîmes", "macintosh"},
		{"windows-1253", "Αθήνα,Θεσσαλονίκη", "windows-1253"},
		{"windows-1253", "πόλη,ποσό\nΑθήνα,12\nΠάτρα,5\n", "windows-1253"},
		{"windows-1254", "şehir,tutar\nİstanbul,12\nİzmir,5\nMuğla,3\n", "windows-1254"},
		{"windows-1255", "תל אביב,ירושלים", "windows-1255"},
		{"windows-1256", "القاهرة,الرياض", "windows-1256"},
	} {
		e, err := htmlindex.Get(c.enc)
		if err != nil {
			t.Fatal(err)
		}
		b, err := e.NewEncoder().String(c.text)
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, p := range codePages([]byte(b)) {
			names = append(names, p.name)
		}
		if got := strings.Join(names, " "); got != c.want {
			t.Errorf("%s %q: %s", c.enc, c.text, got)
		}
	}
}
