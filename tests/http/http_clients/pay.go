// Uses Go's standard client.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"strings"
	"sync"
	"time"
)

type object = map[string]any

var retries int

func send(verb, path string, body any, header, value string) (*http.Response, error) {
	var content io.Reader
	if body != nil {
		encoded, _ := json.Marshal(body)
		content = bytes.NewReader(encoded)
	}
	request, _ := http.NewRequest(verb, os.Args[1]+"/Till/main/"+path, content)
	request.Header.Set("Authorization", "Bearer "+os.Args[2])
	request.Header.Set("Content-Type", "application/json")
	if value != "" {
		request.Header.Set(header, value)
	}
	return http.DefaultClient.Do(request)
}

// expect repeats a request until the gateway has answered, and compares the result as JSON.
func expect(verb, path string, body any, key string, expected any) {
	for ; ; time.Sleep(100 * time.Millisecond) {
		var found, wanted object
		response, err := send(verb, path, body, "Idempotency-Key", key)
		if err == nil {
			err = json.NewDecoder(response.Body).Decode(&found)
			response.Body.Close()
		}
		if err != nil || response.StatusCode == 503 || response.StatusCode == 504 {
			retries++
			continue
		}
		encoded, _ := json.Marshal(object{"result": expected})
		if json.Unmarshal(encoded, &wanted); !reflect.DeepEqual(found, wanted) {
			log.Fatalf("%s: %v is not %v", path, found, wanted)
		}
		return
	}
}

func watch(seen *sync.Map) {
	for ; ; time.Sleep(100 * time.Millisecond) {
		response, err := send("GET", "total", nil, "Accept", "text/event-stream")
		if err != nil {
			continue
		}
		for lines := bufio.NewScanner(response.Body); lines.Scan(); {
			var event struct{ Result string }
			if json.Unmarshal([]byte(strings.TrimPrefix(lines.Text(), "data:")), &event) == nil {
				seen.Store(event.Result, true)
			}
		}
		response.Body.Close()
	}
}

func callEveryMethod() {
	noon := time.Date(2030, 1, 31, 12, 0, 0, 0, time.UTC)
	lines := []object{{"item": "tea", "price": "1.10", "count": 2}}
	order := object{"number": 7, "placed": noon, "lines": lines, "state": "PAID", "note": nil}
	expect("POST", "place", object{"order": order, "priority": "HIGH"}, "", nil)
	expect("GET", "order?number=7", nil, "", order)
	text, tags, states := `"a&b" é`, []string{"1", "x,y"}, []string{"OPEN"}
	since := noon.Add(-time.Nanosecond).Format(time.RFC3339Nano)
	query := url.Values{"text": {text}, "after": {"null"}, "since": {since}, "tags": tags, "states": states}
	expect("GET", "search?"+query.Encode(), nil, "", object{
		"text": text, "after": "null", "limit": 10, "since": noon.Add(-time.Microsecond), "least": nil,
		"states": states, "tags": tags, "priority": "LOW", "is_exact": false,
	})
	voucher := object{"$type": "Voucher", "amount": "2.50", "kind": "refund"}
	expect("POST", "tender", object{"means": voucher}, "", []object{voucher, {"$type": "Cash", "amount": "1"}})
	oddments := object{
		"id": "123e4567-e89b-12d3-a456-426614174000", "day": "2030-01-31", "opens": "12:30:00", "span": "PT30S",
		"weight": 0.5, "data": object{"base64": []byte{255}}, "key": []any{"2030-01-31", 2},
		"sums": object{"a": "1.10"}, "names": [][]any{{1, "one"}}, "parts": []any{},
	}
	expect("POST", "keep", object{"oddments": oddments}, "", oddments)
	expect("GET", "total", nil, "", "0")
}

func main() {
	callEveryMethod()
	var seen sync.Map
	go watch(&seen)
	payments := 0
	for _, err := os.Stat("stop"); err != nil; _, err = os.Stat("stop") {
		payments++
		key := fmt.Sprint("invoice-", payments)
		expect("POST", "pay", object{"amount": "1.10"}, key, payments)
		expect("POST", "pay", object{"amount": "1.10"}, key, payments) // as if the first answer had been lost
	}
	total := fmt.Sprintf("%d.%02d", 110*payments/100, 110*payments%100)
	for _, found := seen.Load(total); !found; _, found = seen.Load(total) {
		time.Sleep(100 * time.Millisecond)
	}
	fmt.Println(payments, retries)
}
