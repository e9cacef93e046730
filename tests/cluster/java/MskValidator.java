import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URI;
import java.net.URLDecoder;
import java.security.GeneralSecurityException;
import java.security.MessageDigest;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.time.format.DateTimeFormatter;
import java.util.*;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallback;
import org.apache.log4j.Level;
import org.apache.log4j.Logger;

/**
 * Makes a broker accept the tokens of Amazon MSK: URLs that are presigned with AWS Signature Version 4, in Base64.
 *
 * The JAAS options `region` and `secret` apply to every access key. The principal is the session token, or the access
 * key if there is none. Each accepted token is logged with its principal and its access key.
 */
public class MskValidator implements AuthenticateCallbackHandler {
    /** A token is still accepted for this long after its expiry, because a loaded machine can stall a login. */
    private static final int GRACE_SECONDS = 60;

    private String region;
    private String secret;

    private record Token(String value, String principalName, long lifetimeMs, Long startTimeMs, Set<String> scope)
        implements OAuthBearerToken {}

    @Override
    public void configure(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> entries) {
        region = (String) entries.get(0).getOptions().get("region");
        secret = (String) entries.get(0).getOptions().get("secret");

        // at this level, the broker logs each successful re-authentication
        Logger.getLogger("org.apache.kafka.common.network.Selector").setLevel(Level.DEBUG);
    }

    @Override
    public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
        for (Callback callback : callbacks) {
            if (!(callback instanceof OAuthBearerValidatorCallback validation)) {
                throw new UnsupportedCallbackException(callback);
            }

            try {
                validation.token(validate(validation.tokenValue()));
            } catch (GeneralSecurityException | RuntimeException error) {
                System.err.println("MSK token rejected: " + error);
                validation.error("invalid_token", null, null);
            }
        }
    }

    @Override
    public void close() {}

    private Token validate(String value) throws GeneralSecurityException {
        URI url = URI.create(new String(Base64.getUrlDecoder().decode(value), UTF_8));
        SortedMap<String, String> query = new TreeMap<>();
        for (String parameter : url.getRawQuery().split("&")) {
            String[] parts = parameter.split("=", 2);
            query.put(parts[0], parts[1]);
        }

        // these two are added after signing
        String signature = query.remove("X-Amz-Signature");
        require(query.remove("User-Agent") != null, "user agent");

        String time = query.get("X-Amz-Date");
        String scope = time.substring(0, 8) + "/" + region + "/kafka-cluster/aws4_request";
        String[] credential = URLDecoder.decode(query.get("X-Amz-Credential"), UTF_8).split("/", 2);
        require(url.getHost().equals("kafka." + region + ".amazonaws.com"), "host");
        require(query.get("Action").equals("kafka-cluster%3AConnect"), "action");
        require(credential[1].equals(scope), "scope");
        require(signature.equals(sign(url.getHost(), query, time, scope)), "signature");

        Instant signed = OffsetDateTime.parse(time, DateTimeFormatter.ofPattern("yyyyMMdd'T'HHmmssX")).toInstant();
        Instant expiry = signed.plusSeconds(Long.parseLong(query.get("X-Amz-Expires")) + GRACE_SECONDS);
        require(expiry.isAfter(Instant.now()), "expiry");

        String accessKey = credential[0];
        String principal = URLDecoder.decode(query.getOrDefault("X-Amz-Security-Token", accessKey), UTF_8);
        System.err.println("MSK token accepted: " + principal + " " + accessKey);
        return new Token(value, principal, expiry.toEpochMilli(), signed.toEpochMilli(), Set.of());
    }

    private String sign(String host, SortedMap<String, String> query, String time, String scope)
        throws GeneralSecurityException {
        StringJoiner parameters = new StringJoiner("&");
        query.forEach((name, text) -> parameters.add(name + "=" + text));
        String request = String.join("\n", "GET", "/", parameters.toString(), "host:" + host, "", "host", sha256(""));

        byte[] key = ("AWS4" + secret).getBytes(UTF_8);
        for (String part : scope.split("/")) {
            key = hmac(key, part);
        }

        return HexFormat.of().formatHex(hmac(key, String.join("\n", "AWS4-HMAC-SHA256", time, scope, sha256(request))));
    }

    private static byte[] hmac(byte[] key, String text) throws GeneralSecurityException {
        Mac mac = Mac.getInstance("HmacSHA256");
        mac.init(new SecretKeySpec(key, "HmacSHA256"));
        return mac.doFinal(text.getBytes(UTF_8));
    }

    private static String sha256(String text) throws GeneralSecurityException {
        return HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(text.getBytes(UTF_8)));
    }

    private static void require(boolean holds, String part) throws GeneralSecurityException {
        if (!holds) {
            throw new GeneralSecurityException("wrong " + part);
        }
    }
}
