/**
 * A URL that a route could serve: one of HTTP or HTTPS with its usual port. Credentials are left out, since it is printed.
 * Lists show passed TLS as tls://, which stands for https://.
 */
export const parseRouteUrl = (text: string): URL | undefined => {
  const url = /^(https?|tls):\/\//.test(text) ? URL.parse(text.replace(/^tls/, "https")) : null;
  return url?.port === "" ? new URL(url.origin + url.pathname + url.search) : undefined;
};
