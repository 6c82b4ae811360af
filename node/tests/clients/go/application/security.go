package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// franzClient applies the file named by CLIENT_CONFIG, which has librdkafka's property names.
func franzClient(options ...kgo.Opt) *kgo.Client {
	settings := map[string]string{}
	if path := os.Getenv("CLIENT_CONFIG"); path != "" {
		for line := range strings.Lines(string(must(os.ReadFile(path)))) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			settings[name] = value
		}
	}
	if authority := settings["ssl.ca.location"]; authority != "" {
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(authority)))
		if key := settings["ssl.key.location"]; key != "" {
			config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(settings["ssl.certificate.location"], key))}
		}
		options = append(options, kgo.DialTLSConfig(config))
	}
	login := scram.Auth{User: settings["sasl.username"], Pass: settings["sasl.password"]}
	switch settings["sasl.mechanism"] {
	case "PLAIN":
		options = append(options, kgo.SASL(plain.Auth{User: login.User, Pass: login.Pass}.AsMechanism()))
	case "OAUTHBEARER":
		options = append(options, kgo.SASL(oauth.Oauth(func(context.Context) (oauth.Auth, error) { return token(settings), nil })))
	case "SCRAM-SHA-256":
		options = append(options, kgo.SASL(login.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		options = append(options, kgo.SASL(login.AsSha512Mechanism()))
	}
	return must(kgo.NewClient(options...))
}

// franz-go leaves the client credentials grant to the application.
func token(settings map[string]string) oauth.Auth {
	form := strings.NewReader("grant_type=client_credentials")
	request := must(http.NewRequest("POST", settings["sasl.oauthbearer.token.endpoint.url"], form))
	request.SetBasicAuth(settings["sasl.oauthbearer.client.id"], settings["sasl.oauthbearer.client.secret"])
	response := must(http.DefaultClient.Do(request))
	defer response.Body.Close()
	var fields map[string]string
	check(json.NewDecoder(response.Body).Decode(&fields))
	return oauth.Auth{Token: fields["access_token"]}
}
