import { expect } from "chai";
import { lastRedirect, loopText } from "#diagnosis/paths/causes/server/redirects.ts";
import { cookieHeader } from "#diagnosis/paths/model/cookies.ts";
import { ProbeResult } from "#proto/gen/control.ts";

const to = (location: string, ...cookies: string[]) =>
  ProbeResult.fromPartial({ httpStatus: 302, page: { location, cookies, setsCookie: cookies.length > 0 } });

const follow = (start: string, first: ProbeResult, ...others: ProbeResult[]) =>
  lastRedirect(start, first, others, () => false)!;

describe("redirects with cookies", () => {
  const START = "http://a.test/";

  for (const [when, start, answers, sent] of [
    ["a cookie is removed", START, [to("/a", "id=1"), to("/b", "id=1; Max-Age=0")], ""],
    ["its namesake on another path is removed", START, [to("/a", "id=1; Path=/"), to("/b", "id=; Path=/old")], "id=1"],
    ["it is for the parent domain", START, [to("http://b.a.test/", "id=1; Domain=.A.test", "own=2")], "id=1"],
    ["it demands TLS", START, [to("/a", "id=1; Secure")], ""],
    ["it demands TLS on localhost", "http://localhost:8080/", [to("/a", "id=1; Secure")], "id=1"],
  ] as const)
    it(`send "${sent}" if ${when}`, () => {
      const { cookies, url } = follow(start, ...answers);
      expect(cookieHeader(cookies, url)).to.equal(sent);
    });

  it("may pass a page twice, because the server keeps the session", () => {
    const login = [to("/guest"), to("/app")];
    expect(follow(START, to("/app", "id=1"), ...login).isLoop).to.equal(false);
    expect(follow(START, to("/app", "id=1"), ...login, ...login, ...login, ...login).isLoop).to.equal(true);
  });

  it("keep the remedy for a loop, and name no cookie that is only for another host", () => {
    const [how, remedy] = loopText(follow(START, to("/", "id=1; Path=/admin")), "Trust the proxy");
    expect(`${how} ${remedy}`).to.match(/Path=\/admin.*Trust the proxy/);
    const bounced = follow(START, to("http://www.a.test/"), to(START, "id=1"));
    expect(loopText(bounced, "x")).to.deep.equal([
      ` in an endless loop (Location: http://www.a.test/ and ${START})`,
      "x",
    ]);
  });

  it("blame no base URL for a loop between relative paths", () => {
    expect(loopText(follow(START, to("/api?token=1"), to("/")), "base URL").join()).to.match(
      /Location: \/api and \/\).*rules/,
    );
  });

  it("are not followed if the agent has left out the cookies", () => {
    const first = ProbeResult.fromPartial({ httpStatus: 302, page: { location: "/", setsCookie: true } });
    expect(lastRedirect(START, first)).to.equal(undefined);
  });
});
