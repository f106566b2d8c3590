// An OpenID provider with one client, the console. Every user and password is accepted. Tokens are for the audience
// `kafka`.
//
// Arguments: the port, the console's callback URL, and the seconds that a token lasts.
const { generateKeyPairSync } = require("node:crypto");
const { pathToFileURL } = require("node:url");

const [port, callback, seconds] = process.argv.slice(2);
const key = generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey.export({ format: "jwk" });

import(pathToFileURL(require.resolve("oidc-provider"))).then(({ default: Provider }) => {
  const provider = new Provider(`http://127.0.0.1:${port}`, {
    clients: [{
      client_id: "console", client_secret: "a secret: +/", redirect_uris: [callback],
      grant_types: ["authorization_code", "refresh_token"], id_token_signed_response_alg: "ES256",
    }],
    jwks: { keys: [key] },
    pkce: { required: () => true },
    issueRefreshToken: () => true,
    rotateRefreshToken: true,
    ttl: { AccessToken: Number(seconds) },
    features: {
      resourceIndicators: {
        defaultResource: () => "urn:kafka",
        useGrantedResource: () => true,
        getResourceServerInfo: () => ({
          scope: "kafka", audience: "kafka", accessTokenFormat: "jwt", jwt: { sign: { alg: "ES256" } },
        }),
      },
    },
  });
  provider.on("grant.success", (context) => console.log(`granted ${context.oidc.params.grant_type}`));
  provider.listen(Number(port), "127.0.0.1", () => console.log("listening"));
});
