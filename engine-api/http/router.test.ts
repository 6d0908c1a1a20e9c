import { expect } from "chai";
import type { Method, Route } from "#engine-api/http/route.ts";
import { createRouter } from "#engine-api/http/router.ts";

const route = (method: Method, path: string): Route => ({ method, path, handle: () => ({}) });

const find = createRouter([
  route("GET", "/images/json"),
  route("GET", "/images/{name}/json"),
  route("DELETE", "/images/{name}"),
  route("GET", "/services/{id}"),
  route("GET", "/services/{id}/logs"),
]);

describe("router of the Engine API", () => {
  const cases: readonly [string, string, string | undefined, Record<string, string>?][] = [
    ["GET", "/images/json", "/images/json"],
    ["GET", "/images/json/", "/images/json"],
    ["GET", "/images/localhost:5000/team/web/json", "/images/{name}/json", { name: "localhost:5000/team/web" }],
    ["DELETE", "/images/team/web:1", "/images/{name}", { name: "team/web:1" }],
    ["GET", "/images/team%2Fweb/json", "/images/{name}/json", { name: "team/web" }],
    ["GET", "/services/web/logs", "/services/{id}/logs", { id: "web" }],
    ["GET", "/services/web", "/services/{id}", { id: "web" }],
    ["POST", "/services/web", undefined],
    ["GET", "/services", undefined],
    ["GET", "/images/%/json", undefined],
  ];
  for (const [method, path, expected, params = {}] of cases)
    it(`${method} ${path} → ${expected ?? "nothing"}`, () => {
      const match = find(method, path);
      expect(match?.route.path).to.equal(expected);
      if (match) expect(match.params).to.deep.equal(params);
    });
});
