import java.io.IOException;
import org.openapitools.client.ApiClient;
import org.openapitools.client.model.TillTotalResponse;

/** What differs in the library "native", Java's HttpClient with Jackson. */
class Connect {
    static ApiClient to(String url, String token) {
        ApiClient client = new ApiClient();
        client.updateBaseUri(url);
        return client.setRequestInterceptor(request -> request.header("Authorization", "Bearer " + token));
    }

    static TillTotalResponse event(ApiClient client, String data) throws IOException {
        return client.getObjectMapper().readValue(data, TillTotalResponse.class);
    }
}
