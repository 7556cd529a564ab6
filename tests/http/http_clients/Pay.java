import java.io.IOException;
import java.io.UncheckedIOException;
import java.math.BigDecimal;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.LocalDate;
import java.time.OffsetDateTime;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.TillApi;
import org.openapitools.client.model.*;

/** Uses the client that openapi-generator has generated. */
public class Pay {
    static final BigDecimal PRICE = new BigDecimal("1.10");
    static final OffsetDateTime NOON = OffsetDateTime.parse("2030-01-31T12:00:00Z");
    static final Set<BigDecimal> seen = ConcurrentHashMap.newKeySet();
    static int retries = 0;

    public static void main(String[] arguments) throws Exception {
        ApiClient client = Connect.to(arguments[0], arguments[1]);
        TillApi api = new TillApi(client);
        callEveryMethod(api);
        Thread watch = new Thread(() -> watch(client, arguments[0], arguments[1]));
        watch.setDaemon(true);
        watch.start();
        long payments = 0;
        while (!Files.exists(Path.of("stop"))) {
            payments++;
            expect(pay(api, "invoice-" + payments), payments);
            expect(pay(api, "invoice-" + payments), payments); // as if the first answer had been lost
        }
        while (!seen.contains(PRICE.multiply(BigDecimal.valueOf(payments)))) Thread.sleep(100);
        System.out.println(payments + " " + retries);
        System.exit(0);
    }

    static void callEveryMethod(TillApi api) throws ApiException {
        Order order = new Order().number(7L).placed(NOON).state(State.PAID);
        order.addLinesItem(new Line().item("tea").price(PRICE).count(2L));
        api.postTillPlace("main", new TillPlaceRequest().order(order).priority(Priority.HIGH), null, null, null);
        OrderOutput placed = api.getTillOrder("main", 7L).getResult();
        expect(List.of(placed.getPlaced(), placed.getState()), List.of(NOON, State.PAID));
        expect(placed.getLines(), List.of(new LineOutput().item("tea").price(PRICE).count(2L)));
        expect(api.getTillOrder("main", 8L).getResult(), null);

        String text = "\"a&b\" \u00e9";
        List<String> tags = List.of("1", "x,y");
        List<State> states = List.of(State.OPEN);
        expect(
            api.getTillSearch("main", text, "null", 3L, NOON, PRICE, states, tags, Priority.HIGH, true).getResult(),
            new SearchOutput().text(text).after("null").limit(3L).since(NOON).least(PRICE).states(states).tags(tags)
                .priority(Priority.HIGH).isExact(true));
        expect(api.getTillSearch("main", "", null, null, null, null, null, null, null, null).getResult().getAfter(), null);

        TaggedVoucher voucher = new TaggedVoucher().amount(PRICE).$type(TaggedVoucher.TypeEnum.VOUCHER);
        TillTenderRequest tender = new TillTenderRequest().means(new TillTenderRequestMeans(voucher));
        expect(
            api.postTillTender("main", tender, null, null, null).getResult().stream()
                .map(one -> one.getActualInstance().getClass()).toList(),
            List.of(TaggedVoucherOutput.class, TaggedCashOutput.class));

        Oddments oddments = new Oddments().id(new UUID(0, 5)).day(LocalDate.of(2030, 1, 31)).opens("12:30:00")
            .span("PT30S").weight(0.5).data(new OddmentsData("text")).sums(Map.of("a", PRICE))
            .key(List.of(new OddmentsKeyInner("2030-01-31"), new OddmentsKeyInner(2L)));
        OddmentsOutput kept = api.postTillKeep("main", new TillKeepRequest().oddments(oddments), null, null, null).getResult();
        expect(List.of(kept.getId(), kept.getDay(), kept.getSums()), List.of(oddments.getId(), oddments.getDay(), oddments.getSums()));
        expect(kept.getKey().get(0).getActualInstance(), "2030-01-31");
        expect(api.getTillTotal("main").getResult(), BigDecimal.ZERO);
    }

    static long pay(TillApi api, String key) throws Exception {
        for (;; retries++, Thread.sleep(100)) {
            try {
                return api.postTillPay("main", new TillPayRequest().amount(PRICE), key, null, null).getResult();
            } catch (ApiException error) {
                if (!List.of(0, 502, 503, 504).contains(error.getCode())) throw error; // 0: no answer
            }
        }
    }

    static void watch(ApiClient client, String url, String token) {
        HttpClient http = HttpClient.newHttpClient();
        HttpRequest request = HttpRequest.newBuilder(URI.create(url + "/Till/main/total"))
            .headers("Accept", "text/event-stream", "Authorization", "Bearer " + token).build();
        try {
            for (;; Thread.sleep(100)) {
                try (var lines = http.send(request, HttpResponse.BodyHandlers.ofLines()).body()) {
                    for (String line : (Iterable<String>) lines::iterator) {
                        if (line.startsWith("data:")) seen.add(Connect.event(client, line.substring(5)).getResult());
                    }
                } catch (IOException | UncheckedIOException error) {
                    // the gateway is down
                }
            }
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    static void expect(Object found, Object expected) {
        if (!Objects.equals(found, expected)) throw new AssertionError(found + " is not " + expected);
    }
}
