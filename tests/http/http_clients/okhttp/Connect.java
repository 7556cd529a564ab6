import java.io.IOException;
import org.openapitools.client.ApiClient;
import org.openapitools.client.model.TillTotalResponse;

/** What differs in the generator's default library, OkHttp with Gson. */
class Connect {
    static ApiClient to(String url, String token) {
        ApiClient client = new ApiClient().setBasePath(url).setReadTimeout(120_000);
        client.setBearerToken(token);
        return client;
    }

    static TillTotalResponse event(ApiClient client, String data) throws IOException {
        return TillTotalResponse.fromJson(data);
    }
}
