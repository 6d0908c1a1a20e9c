/** A URL that a route could serve: one of HTTP or HTTPS with its usual port. Credentials are left out, since it is printed. */
export const parseRouteUrl = (text: string): URL | undefined => {
  const url = /^https?:\/\//.test(text) ? URL.parse(text) : null;
  return url?.port === "" ? new URL(url.origin + url.pathname + url.search) : undefined;
};
