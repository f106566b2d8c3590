"""An identity provider: a key of openssl's, published in a file, and a token endpoint for one client."""
import base64
import http.server
import json
import re
import subprocess
import threading
import time

from harness import proc

CLIENT, SECRET, SCOPE = "node", "nodes", "kafka"


class Provider:
    def __init__(self, folder):
        self.key, self.keys = f"{folder}/key.pem", f"{folder}/keys.json"
        proc.run(["openssl", "genrsa", "-out", self.key, "2048"])
        modulus = proc.run(["openssl", "rsa", "-in", self.key, "-noout", "-modulus"])
        modulus = bytes.fromhex(re.search(r"Modulus=([0-9A-F]+)", modulus)[1])
        key = {"kty": "RSA", "kid": "one", "alg": "RS256", "n": packed(modulus), "e": "AQAB"}
        with open(self.keys, "w") as file:
            json.dump({"keys": [key]}, file)

    def token(self, **claims):
        claims = {"sub": "carol", "aud": "kafka", "exp": int(time.time()) + 60, **claims}
        parts = ({"alg": "RS256", "kid": "one"}, claims)
        signed = ".".join(packed(json.dumps(part).encode()) for part in parts)
        command = ["openssl", "dgst", "-sha256", "-sign", self.key]
        return f"{signed}.{packed(subprocess.run(command, input=signed.encode(), capture_output=True, check=True).stdout)}"


class Endpoint(http.server.ThreadingHTTPServer):
    """Gives tokens that live for `seconds`. `given` and `refused` count requests; while `is_down`, all are refused."""

    def __init__(self, provider, seconds):
        super().__init__(("127.0.0.1", 0), Grant)
        self.provider, self.seconds, self.given, self.refused, self.is_down = provider, seconds, 0, 0, False
        self.url = f"http://127.0.0.1:{self.server_port}/token"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class Grant(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        endpoint, form = self.server, self.rfile.read(int(self.headers["Content-Length"])).decode()
        expected = "Basic " + base64.b64encode(f"{CLIENT}:{SECRET}".encode()).decode(), f"grant_type=client_credentials&scope={SCOPE}"
        if endpoint.is_down or (self.headers["Authorization"], form) != expected:
            endpoint.refused += 1
            return self.send_error(503 if endpoint.is_down else 401)
        now = int(time.time())
        answer = json.dumps({"access_token": endpoint.provider.token(sub=CLIENT, iat=now, exp=now + endpoint.seconds)}).encode()
        endpoint.given += 1
        self.send_response(200)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def log_message(self, *_):
        pass


def packed(value):
    return base64.urlsafe_b64encode(value).decode().rstrip("=")
