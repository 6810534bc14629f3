package file

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// Files written by people, spreadsheets and databases are read as their authors intended.
func TestReadAsMeant(t *testing.T) {
	for _, c := range []struct {
		name, in, schema string
		opts             Options
		rows             []string
	}{
		// Separators, and lines above the header.
		{name: "comma-in-header.csv", in: "shop;net, total;guests\nKöln;12,5;3\nBonn;0,99;4\n", schema: "shop:utf8 net, total:float64 guests:int64", rows: []string{"0: Köln|12.5|3", "1: Bonn|0.99|4"}},
		{name: "sep.csv", in: "sep=;\r\nuser;amount\r\nu1;3\r\n", schema: "user:utf8 amount:int64", rows: []string{"0: u1|3"}},
		{name: "title.csv", in: "Sales report,,\n,,\nuser,amount,day\nu1,3,x\n", schema: "user:utf8 amount:int64 day:utf8", rows: []string{"0: u1|3|x"}},
		{name: "title-alone.csv", in: "Sales report\n\nuser,amount\nu1,3\n", schema: "user:utf8 amount:int64", rows: []string{"0: u1|3"}},
		{name: "block.csv", in: "Region;North\nBy;Ann\n\nuser;amount;day\nu1;3;x\nu2;4;y\n", schema: "user:utf8 amount:int64 day:utf8", rows: []string{"0: u1|3|x", "1: u2|4|y"}},
		{name: "margin.csv", in: ",,\n,Sales,\n,,\n,user,amount\n,u1,3\n", schema: "user:utf8 amount:int64", rows: []string{"0: u1|3"}},
		{name: "margin-text.csv", in: ",Sales,\n,March,\n,user,city\n,u1,Bonn\n", schema: "user:utf8 city:utf8", rows: []string{"0: u1|Bonn"}},
		{name: "centred.csv", in: ",Sales,\nuser,amount,day\nu1,3,x\n", schema: "user:utf8 amount:int64 day:utf8", rows: []string{"0: u1|3|x"}},
		{name: "margin-block.csv", in: ",Region,North,\n,Year,2026,\n,,,\n,user,amount,day\n,u1,3,x\n", schema: "user:utf8 amount:int64 day:utf8", rows: []string{"0: u1|3|x"}},
		{name: "margin-groups.csv", in: ",Who,,How much,\n,user,city,a,b\n,u1,Bonn,1,2\n", schema: "user:utf8 city:utf8 a:int64 b:int64", rows: []string{"0: u1|Bonn|1|2"}},
		{name: "index-is-no-title.csv", in: ",city\nu1,Bonn\nu2,Köln\n", schema: "c0:utf8 city:utf8", rows: []string{"0: u1|Bonn", "1: u2|Köln"}},
		{name: "comments.csv", in: "# made by hand, twice\n#\nuser,amount\n# half of it\nu1,3\n", schema: "user:utf8 amount:int64", rows: []string{"0: u1|3"}},
		{name: "trailing.csv", in: "user,amount,\nu1,3,\n,,\n,,\n", schema: "user:utf8 amount:int64", rows: []string{"0: u1|3"}},
		{name: "trailing-rows.csv", in: "user,amount\nu1,3,\nu2,4,\n", schema: "user:utf8 amount:int64", rows: []string{"0: u1|3", "1: u2|4"}},
		{name: "empty-between.csv", in: "a,b\n1,2\n,\n3,4\n,\n", schema: "a:int64 b:int64", rows: []string{"0: 1|2", "1: (null)|(null)", "2: 3|4"}},
		{name: "gap.csv", in: "a,,b\n1,,2\n3,,4\n", schema: "a:int64 b:int64", rows: []string{"0: 1|2", "1: 3|4"}},
		{name: "cr.csv", in: "user,amount\ru1,12.5\r", schema: "user:utf8 amount:float64", rows: []string{"0: u1|12.5"}},
		{name: "spaces.csv", in: "user, note\nu1, \"well, yes\"\nu2, \"no\"\n", schema: "user:utf8 note:utf8", rows: []string{"0: u1|well, yes", "1: u2|no"}},
		{name: "backslash.csv", in: "a,b\n\"say \\\"hi\\\", twice\",1\n\"x\",2\n", schema: "a:utf8 b:int64", rows: []string{`0: say "hi", twice|1`, "1: x|2"}},
		{name: "quoted.tsv", in: "\"user\"\t\"note\"\n\"u1\"\t\"said \"\"ok\"\"\"\n", schema: "user:utf8 note:utf8", rows: []string{`0: u1|said "ok"`}},
		{name: "one-quoted.tsv", in: "user\tnote\nu1\t\"two\nlines\"\nu2\tx\n", schema: "user:utf8 note:utf8", rows: []string{"0: u1|two\nlines", "1: u2|x"}},

		// Detection of whether the first line is a header or a row.
		{name: "rows.csv", in: "u1,3,2026-01-02\nu2,4,2026-01-03\n", schema: "c0:utf8 c1:int64 c2:timestamp[us, tz=UTC]", rows: []string{"0: u1|3|2026-01-02T00:00:00Z", "1: u2|4|2026-01-03T00:00:00Z"}},
		{name: "numbered.csv", in: "0,1,2\n1.5,2.5,3.5\n", schema: "0:float64 1:float64 2:float64", rows: []string{"0: 1.5|2.5|3.5"}},
		{name: "said.csv", in: "1,7\n2,8\n", opts: Options{Header: true}, schema: "1:int64 7:int64", rows: []string{"0: 2|8"}},
		{name: "names-above-flags.csv", in: "id,100,200\na,true,false\n", schema: "id:utf8 100:bool 200:bool", rows: []string{"0: a|true|false"}},

		// Values that would lose information as numbers.
		{name: "codes.csv", in: "zip,phone,sku,id\n01067,+4915112345678,1001,18446744073709551615\n10115,+4930123456,10e1,1\n",
			schema: "zip:utf8 phone:utf8 sku:utf8 id:utf8", rows: []string{"0: 01067|+4915112345678|1001|18446744073709551615", "1: 10115|+4930123456|10e1|1"}},
		{name: "ids.csv", in: "id,phone\n1234567890123456789,0170 1234567\nNA,0171 7654321\n", schema: "id:int64 phone:utf8", rows: []string{"0: 1234567890123456789|0170 1234567", "1: (null)|0171 7654321"}},
		{name: "numbers.csv", in: "a,b,c,d\n12.50,.5,1e-5,+1\n3,-.25,2E+3,-1\n", schema: "a:float64 b:float64 c:float64 d:int64", rows: []string{"0: 12.5|0.5|1e-05|1", "1: 3|-0.25|2000|-1"}},
		{name: "invoices.csv", in: "no,n\n536365,1\n536366,2\n536367,3\n536368,4\n536369,5\nC536370,6\n", schema: "no:utf8 n:int64",
			rows: []string{"0: 536365|1", "1: 536366|2", "2: 536367|3", "3: 536368|4", "4: 536369|5", "5: C536370|6"}},

		// Money, percentages, decimal marks.
		{name: "money.csv", in: "a,b,c\n\"$1,234.50\",20%,\"1,234\"\n$0.99,0%,7\n($5.00),5%,\"1,000,000\"\n", schema: "a:float64 b:float64 c:int64", rows: []string{"0: 1234.5|20|1234", "1: 0.99|0|7", "2: -5|5|1000000"}},
		{name: "euro.csv", in: "a;b;c\n1.234,50 €;1.234;12,5\n0,99 €;7;3\n", schema: "a:float64 b:int64 c:float64", rows: []string{"0: 1234.5|1234|12.5", "1: 0.99|7|3"}},
		{name: "spaces-between.tsv", in: "a\tb\n1\u00a0234,5\tx\n\u22123,25\ty\n", schema: "a:float64 b:utf8", rows: []string{"0: 1234.5|x", "1: -3.25|y"}},
		{name: "told.csv", in: "a;b\n1.234;x\n", opts: Options{Decimal: ','}, schema: "a:int64 b:utf8", rows: []string{"0: 1234|x"}},

		// Formats of dates and times.
		{name: "times.csv", in: "a,b,c,d\n2026-03-01 06:00,01.03.2026 06:00:00,2026-03-01 06:00:00 UTC,2026-03-01T06:00:00+0100\n",
			schema: "a:timestamp[us, tz=UTC] b:timestamp[us, tz=UTC] c:timestamp[us, tz=UTC] d:timestamp[us, tz=UTC]",
			rows:   []string{"0: 2026-03-01T06:00:00Z|2026-03-01T06:00:00Z|2026-03-01T06:00:00Z|2026-03-01T05:00:00Z"}},
		{name: "month-first.csv", in: "a,b\n03/15/2024,03/01/2024 6:00 PM\n03/01/2024,\n", schema: "a:timestamp[us, tz=UTC] b:timestamp[us, tz=UTC]",
			rows: []string{"0: 2024-03-15T00:00:00Z|2024-03-01T18:00:00Z", "1: 2024-03-01T00:00:00Z|(null)"}},
		{name: "day-first.csv", in: "a\n01/02/2024\n15/02/2024\n", schema: "a:timestamp[us, tz=UTC]", rows: []string{"0: 2024-02-01T00:00:00Z", "1: 2024-02-15T00:00:00Z"}},
		{name: "months.csv", in: "a,b\n15 Jan 2024,x\n1 Feb 2024,y\n", schema: "a:timestamp[us, tz=UTC] b:utf8", rows: []string{"0: 2024-01-15T00:00:00Z|x", "1: 2024-02-01T00:00:00Z|y"}},
		{name: "told-dates.csv", in: "a\n01/02/2024\n", opts: Options{Dates: MonthFirst}, schema: "a:timestamp[us, tz=UTC]", rows: []string{"0: 2024-01-02T00:00:00Z"}},

		// Missing-value markers apply in columns of numbers and times, but not in text columns.
		{name: "missing.csv", in: "n,t,s\n1,2026-01-01,NA\nNA,\\N,\\N\n2,NULL,x\n", schema: "n:int64 t:timestamp[us, tz=UTC] s:utf8",
			rows: []string{"0: 1|2026-01-01T00:00:00Z|NA", `1: (null)|(null)|\N`, "2: 2|(null)|x"}},

		// Extra lines below the header and around the table.
		{name: "units.csv", in: "at,weight,city\n,kg,\n2026-01-01,12.5,Bonn\n2026-01-02,3,Köln\n", schema: "at:timestamp[us, tz=UTC] weight:float64 city:utf8", rows: []string{"0: 2026-01-01T00:00:00Z|12.5|Bonn", "1: 2026-01-02T00:00:00Z|3|Köln"}},
		{name: "dashes.csv", in: "user,a,b\n,-,-\nu1,1,2\nu2,3,4\n", schema: "user:utf8 a:int64 b:int64", rows: []string{"0: u1|1|2", "1: u2|3|4"}},
		{name: "first-is-missing.csv", in: "user,a\nu0,-\nu1,1\nu2,3\n", schema: "user:utf8 a:int64", rows: []string{"0: u0|(null)", "1: u1|1", "2: u2|3"}},
		{name: "groups.csv", in: "Who,,How much,\nuser,city,a,b\nu1,Bonn,1,2\nu2,Köln,3,4\n", schema: "user:utf8 city:utf8 a:int64 b:int64", rows: []string{"0: u1|Bonn|1|2", "1: u2|Köln|3|4"}},
		{name: "joined.csv", in: "user,city\nu1,Bonn\n\ufeffuser,city\nu2,Köln\n", schema: "user:utf8 city:utf8", rows: []string{"0: u1|Bonn", "1: u2|Köln"}},
		{name: "from-a-page.csv", in: "```csv\na,b\n1,2\n```\n", schema: "a:int64 b:int64", rows: []string{"0: 1|2"}},

		{name: "unnamed.csv", in: ",a,,a\n0,1,x,2\n1,3,y,4\n", schema: "c0:int64 a:int64 c2:utf8 a_1:int64", rows: []string{"0: 0|1|x|2", "1: 1|3|y|4"}},
		{name: "short.csv", in: "a,b,c\n1,2,3\n1,2\n1\n", schema: "a:int64 b:int64 c:int64", rows: []string{"0: 1|2|3", "1: 1|2|(null)", "2: 1|(null)|(null)"}},
		{name: "escaped.csv", in: "id, text\n1, \"say \\\"hi\\\"\"\n2, \"b\"\n", schema: "id:int64 text:utf8", rows: []string{`0: 1|say "hi"`, "1: 2|b"}},
		{name: "only.csv", in: "2,Bonn\n", schema: "c0:int64 c1:utf8", rows: []string{"0: 2|Bonn"}},

		{name: "spelled.csv", in: "USER,Amount,new\nu1,3,x\n", opts: Options{Names: []string{"user", "amount"}}, schema: "user:utf8 amount:int64 new:utf8", rows: []string{"0: u1|3|x"}},
		{name: "padded.csv", in: "a,b\n x ,1\n\" y\",2\nz\x00,3\n  ,4\n", schema: "a:utf8 b:int64", rows: []string{"0: x|1", "1:  y|2", "2: z|3", "3: (null)|4"}},

		{name: "semicolons-in-text.csv", in: "a,b\n1,x;y;z\n2,p;q;r\n", schema: "a:int64 b:utf8", rows: []string{"0: 1|x;y;z", "1: 2|p;q;r"}},
		{name: "one-column.csv", in: "word\nhello\nworld, again\n", schema: "word:utf8", rows: []string{"0: hello", "1: world, again"}},
		{name: "comma-in-rows-alone.csv", in: "day;sum\n2024-01-05;1,50\n2024-01-06;12,00\n", schema: "day:timestamp[us, tz=UTC] sum:float64", rows: []string{"0: 2024-01-05T00:00:00Z|1.5", "1: 2024-01-06T00:00:00Z|12"}},

		// Tables as database shells print them.
		{name: "psql.csv", in: " id | name | sum  \n----+------+------\n  1 | Ann  | 12.5\n  2 | Bo   |     \n(2 rows)\n\n", schema: "id:int64 name:utf8 sum:float64", rows: []string{"0: 1|Ann|12.5", "1: 2|Bo|(null)"}},
		{name: "mysql.csv", in: "+----+------+\n| id | name |\n+----+------+\n|  1 | Ann  |\n|  2 | Bo   |\n+----+------+\n", schema: "id:int64 name:utf8", rows: []string{"0: 1|Ann", "1: 2|Bo"}},
		{name: "sqlite.csv", in: "id  name  sum\n--  ----  ----\n1   Ann   12.5\n2   Bo    3\n", schema: "id:int64 name:utf8 sum:float64", rows: []string{"0: 1|Ann|12.5", "1: 2|Bo|3"}},
		{name: "excel.csv", in: "id,zip\n1,=\"01067\"\n2,=\"10115\"\n", schema: "id:int64 zip:utf8", rows: []string{"0: 1|01067", "1: 2|10115"}},
		{name: "mysql-zero.csv", in: "a\n2024-01-05 10:00:00\n0000-00-00 00:00:00\n", schema: "a:timestamp[us, tz=UTC]", rows: []string{"0: 2024-01-05T10:00:00Z", "1: (null)"}},

		// Times with month names.
		{name: "named-months.csv", in: "a;b;c;d\n5. Januar 2024;17 févr. 2024;05-JAN-24 10.30.00 PM;2024年1月5日\n1. März 2024;5 août 2024;17-MAR-24 01.05.09 AM;2024年3月17日\n",
			schema: "a:timestamp[us, tz=UTC] b:timestamp[us, tz=UTC] c:timestamp[us, tz=UTC] d:timestamp[us, tz=UTC]",
			rows:   []string{"0: 2024-01-05T00:00:00Z|2024-02-17T00:00:00Z|2024-01-05T22:30:00Z|2024-01-05T00:00:00Z", "1: 2024-03-01T00:00:00Z|2024-08-05T00:00:00Z|2024-03-17T01:05:09Z|2024-03-17T00:00:00Z"}},
		{name: "no-months.csv", in: "a,b\nMay 5,3 dec\nAugust Meier,march 2\n", schema: "a:utf8 b:utf8", rows: []string{"0: May 5|3 dec", "1: August Meier|march 2"}},
		{name: "zones.csv", in: "a,b\n2024-01-05 10:00:00 EST,2024-01-05 06:05 p.m.\n", schema: "a:timestamp[us, tz=UTC] b:timestamp[us, tz=UTC]", rows: []string{"0: 2024-01-05T15:00:00Z|2024-01-05T18:05:00Z"}},

		{name: "totals.csv", in: "shop;net;guests\nKöln;12,5;3\nBonn;0,99;4\nTrier;1.000,00;9\nSumme;1.013,49;16\n;;\n", schema: "shop:utf8 net:float64 guests:int64", rows: []string{"0: Köln|12.5|3", "1: Bonn|0.99|4", "2: Trier|1000|9"}},
		{name: "no-totals.csv", in: "brand,sold\nShell,3\nEsso,4\nTotal,5\n", schema: "brand:utf8 sold:int64", rows: []string{"0: Shell|3", "1: Esso|4", "2: Total|5"}},

		{name: "sentences.csv", in: "what he said\nI gave 5\nshe gave 3\nthey gave 4\n", schema: "what he said:utf8", rows: []string{"0: I gave 5", "1: she gave 3", "2: they gave 4"}},
		{name: "points.csv", in: "at,v\n05.01.2024 10.30,–5\n17.01.2024 11.45.10,3\n", schema: "at:timestamp[us, tz=UTC] v:int64", rows: []string{"0: 2024-01-05T10:30:00Z|-5", "1: 2024-01-17T11:45:10Z|3"}},

		// Numbers with units or regional formatting.
		{name: "amounts.csv", in: "weight,load,seat\n12.5 kg,20W,12A\n1 kg,5W,14A\n", schema: "weight:float64 load:utf8 seat:utf8", rows: []string{"0: 12.5|20W|12A", "1: 1|5W|14A"}},
		{name: "lakh.csv", in: "a,b\n\"12,34,567\",\"₹1,00,000.50\"\n\"1,234\",5\n", schema: "a:int64 b:float64", rows: []string{"0: 1234567|100000.5", "1: 1234|5"}},
		{name: "behind.csv", in: "a,b\n15.25-,１２\n20,3\n", schema: "a:float64 b:int64", rows: []string{"0: -15.25|12", "1: 20|3"}},
		{name: "texts-of-numbers.csv", in: "a;b\n1.234;x\nfoo;y\nbar;z\n", schema: "a:utf8 b:utf8", rows: []string{"0: 1.234|x", "1: foo|y", "2: bar|z"}},

		// JSON that does not have one object per line.
		{name: "list.json", in: "[{\"a\": 1, \"b\": \"x, }\"}, {\"a\": 2}]\n", schema: "a:int64 b:utf8", rows: []string{"0: 1|x, }", "1: 2|(null)"}},
		{name: "lines.json", in: "[\n  {\n    \"a\": 1,\n    \"b\": [1, 2]\n  },\n  {\n    \"a\": 2\n  }\n]\n", schema: "a:int64 b:list<item: int64, nullable>", rows: []string{"0: 1|[1,2]", "1: 2|(null)"}},
		{name: "pretty.jsonl", in: "{\n  \"a\": 1\n}\n{\n  \"a\": 2\n}\n", schema: "a:int64", rows: []string{"0: 1", "1: 2"}},
		{name: "people.jsonl", in: "// by hand\n{\"a\": 1.5, \"b\": \"2\",}\n{\"a\": NaN, \"b\": \"3\"}\n{\"a\": \"n/a\", \"b\": \"NA\"}\n", schema: "a:float64 b:int64", rows: []string{"0: 1.5|2", "1: (null)|3", "2: (null)|(null)"}},
		{name: "quotes.jsonl", in: "{\"n\": \"1\", \"x\": \"2.5\", \"yes\": \"true\", \"zip\": \"01234\", \"code\": \"7\", \"id\": \"8\"}\n{\"n\": 2, \"x\": \"\", \"yes\": false, \"zip\": \"51234\", \"code\": \"A7\", \"id\": 9.5}\n",
			schema: "n:int64 x:float64 yes:bool zip:utf8 code:utf8 id:float64", rows: []string{"0: 1|2.5|true|01234|7|8", "1: 2|(null)|false|51234|A7|9.5"}},

		// Vowpal Wabbit's text format.
		{name: "ads.vw", in: "1 2.0 'a1|user u7 |ad shoes red |n price:1.5 age:3\n-1 'a2|user u8 |ad hats |n price:2\n|user u9 |n:2 age:1\n",
			schema: "label:float64 importance:float64 tag:utf8 n.price:float64 n.age:float64 user:list<item: utf8, nullable> ad:list<item: utf8, nullable>",
			rows:   []string{`0: 1|2|a1|1.5|3|["u7"]|["shoes","red"]`, `1: -1|1|a2|2|0|["u8"]|["hats"]`, `2: (null)|1|(null)|0|2|["u9"]|[]`}},
		{name: "words.vw", in: "1 | the:2 cat\n0 | a dog:3\n1 | x:1\n", schema: "label:float64 features:list<item: utf8, nullable> features.values:list<item: float64, nullable>",
			rows: []string{`0: 1|["the","cat"]|[2,1]`, `1: 0|["a","dog"]|[1,3]`, `2: 1|["x"]|[1]`}},

		// Character encodings other than UTF-8.
		{name: "cyrillic.csv", opts: Options{Encoding: "windows-1251"}, in: "a,b\n1,\xcc\xee\xf1\xea\xe2\xe0\n2,\xca\xe0\xe7\xe0\xed\xfc\n", schema: "a:int64 b:utf8", rows: []string{"0: 1|Москва", "1: 2|Казань"}},
		{name: "latin1.csv", opts: Options{Encoding: "windows-1252"}, in: "gr\xf6\xdfe,stadt\n12,K\xf6ln\n", schema: "größe:int64 stadt:utf8", rows: []string{"0: 12|Köln"}},
		{name: "utf16.csv", opts: Options{Encoding: "utf-16le"}, in: "a\x00,\x00b\x00\n\x001\x00,\x002\x00\n\x00", schema: "a:int64 b:int64", rows: []string{"0: 1|2"}},
		{name: "named.csv", in: "a,b\n1,\xb3\xf3d\xbc\n", opts: Options{Encoding: "iso-8859-2"}, schema: "a:int64 b:utf8", rows: []string{"0: 1|łódź"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.opts.Mem = checked(t)
			rs, err := OpenRows(c.name, strings.NewReader(c.in), c.opts)
			if err != nil {
				t.Fatal(err)
			}
			defer rs.Close()
			if got := types(rs.Schema()); got != c.schema {
				t.Errorf("schema %s, want %s", got, c.schema)
			}
			if got, err := all(rs, 1000); err != nil || fmt.Sprintf("%q", got) != fmt.Sprintf("%q", c.rows) {
				t.Errorf("rows\n%q, %v, want\n%q", got, err, c.rows)
			}
		})
	}
}

// Ambiguous input returns an error that names the option to resolve it. Unreadable input returns an error that names
// the problem.
func TestDoubts(t *testing.T) {
	for _, c := range []struct{ name, in, want string }{
		{"dates.csv", "a\n01/02/2024\n03/04/2024\n", `"01/02/2024" may be 1 February or 2 January, and no other row resolves the ambiguity (choose with --dates`},
		{"thousands.csv", "a;b\n1.234;x\n", `"1.234" may be 1.234 or 1234, and no other row resolves the ambiguity (choose with --decimal`},
		{"years.csv", "2019,2020,2021,2022\n1,5,3,8\n", "--no-header if it is a row, --header if"},
		{"odd.csv", "user,amount\nu1,12.5\nu2,#DIV/0!\nu3,0.99\n", `odd.csv:3:4: column "amount": number expected, found "#DIV/0!"`},
		{"broken.csv", "a,b,c\n1,x,2\n3,hello\nworld,4\n5,y,6\n", "broken.csv:3:8: 2 fields where the header has 3"},
		{"bandit.vw", "1 | a\n1:2:0.5 | b\n", `bandit.vw:2:1: label expected, found "1:2:0.5"`},
		{"word.csv", "user,amount\nu1,12.5\nu2,cheap\nu3,0.99\n", `word.csv:3:4: column "amount": number expected, found "cheap"`},
		{"asian.csv", "a,b\n1,\xb1\xb1\xbe\xa9\n", "asian.csv:2:3: not UTF-8 (name the file's encoding, such as --encoding windows-1252)"},
		{"stray.csv", "a,b\n1,Zoë\n2,Zo\xeb\n3,Noël\n", "stray.csv:3:5: not UTF-8"},
		{"units.csv", "a,b\n1,2 kg\n3,4 kg\n" + strings.Repeat("5,6 kg\n", 1100) + "7,8 m\n", `"8 m" cannot be converted to kg`},
		{"open.json", "[{\"a\": 1},\n {\"a\": 2", "open.json:2:9: the file ends within an object"},
		{"list.json", "[{\"a\": 1}, {\"a\": 2, \"b\" 3}]", "list.json:1:25: a colon is expected"},
		{"late.csv", "id\n" + strings.Repeat("12345\n", 1100) + "01234\n", `"01234" would lose its leading zero or plus as a number (keep the value unchanged with a schema that has the line id: text)`},
		{"wide.csv", "id\n1.5\n" + strings.Repeat("2\n", 1100) + "9007199254740993\n", `"9007199254740993" would lose digits`},
	} {
		rs, err := OpenRows(c.name, strings.NewReader(c.in), Options{Mem: checked(t)})
		if err == nil {
			_, err = all(rs, 10_000)
			rs.Close()
		}
		if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}

// FuzzDecide checks that, for any input, DetectFormat is deterministic and gives every column a unique name and a type.
func FuzzDecide(f *testing.F) {
	for _, s := range []string{"a,b\n1,2\n", "sep=;\na;b\n1;2\n", "x\n\na\tb\n1,5\t2\n", "\xff\xfea\x00\n\x00", "a|b\r1|\"\r", "#\n,,\na,b,\n01,1e1,\n"} {
		f.Add([]byte(s), true)
	}
	f.Fuzz(func(t *testing.T, sample []byte, whole bool) {
		for _, format := range []Format{CSV, TSV, JSONL, LibSVM, VW} {
			d, err := DetectFormat("fuzz", bytes.Clone(sample), whole, Options{Format: format, MaxLine: 4096})
			again, err2 := DetectFormat("fuzz", sample, whole, Options{Format: format, MaxLine: 4096})
			if fmt.Sprint(err) != fmt.Sprint(err2) {
				t.Fatalf("%v, then %v", err, err2)
			}
			if err != nil {
				continue
			}
			if !d.schema.Equal(again.schema) || len(d.Columns) != d.schema.NumFields() || len(d.readings) != len(d.Columns) || d.Rows == 0 {
				t.Fatalf("%+v, then %+v", d, again)
			}
			seen := map[string]bool{}
			for _, c := range d.Columns {
				if seen[c.Name] || c.Type == "" {
					t.Fatalf("%+v", d.Columns)
				}
				seen[c.Name] = true
			}
		}
	})
}
