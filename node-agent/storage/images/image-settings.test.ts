import { expect } from "chai";
import { changeSettings, type ImageSettings } from "./image-settings.ts";

describe("changeSettings", () => {
  const change = (instructions: string[], before: ImageSettings = {}) => changeSettings(before, instructions);

  it("has the results of Docker", () => {
    const instructions = [
      "EXPOSE 8080",
      "ENV DEBUG true",
      "ENV test 1",
      "ENV PATH /foo",
      "LABEL foo bar",
      'CMD ["/bin/sh"]',
      "WORKDIR /opt",
      'ENTRYPOINT ["/bin/sh"]',
      "USER testuser",
      "VOLUME /var/lib/docker",
      "ONBUILD RUN /usr/local/bin/python-build --dir /app/src",
    ];
    expect(change(instructions, { Env: ["PATH=/bin"], Labels: { foo: "old" } })).to.deep.equal({
      Env: ["PATH=/foo", "DEBUG=true", "test=1"],
      Labels: { foo: "bar" },
      ExposedPorts: { "8080/tcp": {} },
      Cmd: ["/bin/sh"],
      Entrypoint: ["/bin/sh"],
      WorkingDir: "/opt",
      User: "testuser",
      Volumes: { "/var/lib/docker": {} },
      OnBuild: ["RUN /usr/local/bin/python-build --dir /app/src"],
    });
  });

  it("drops the former command for a new entrypoint", () =>
    expect(change(['ENTRYPOINT ["b"]'], { Cmd: ["a"] })).to.deep.equal({ Cmd: null, Entrypoint: ["b"] }));

  for (const [text, settings] of [
    ["ENV PATH=/usr/bin:$PATH", { Env: ["PATH=/usr/bin:/bin"] }],
    // biome-ignore lint/suspicious/noTemplateCurlyInString: a variable of the Dockerfile
    ['ENV a="x y" b=${a}z', { Env: ["PATH=/bin", "a=x y", "b=z"] }],
    ['LABEL "com.example.a b"="c d"', { Labels: { "com.example.a b": "c d" } }],
    ["CMD echo $PATH", { Cmd: ["/bin/sh", "-c", "echo $PATH"] }],
    ["EXPOSE 53/udp 8000-8001", { ExposedPorts: { "53/udp": {}, "8000/tcp": {}, "8001/tcp": {} } }],
    ['VOLUME ["/a", "/b c"]', { Volumes: { "/a": {}, "/b c": {} } }],
    [
      "HEALTHCHECK --interval=5s --retries=2 CMD true",
      { Healthcheck: { Interval: 5e9, Retries: 2, Test: ["CMD-SHELL", "true"] } },
    ],
    ["HEALTHCHECK NONE", { Healthcheck: { Test: ["NONE"] } }],
    ["STOPSIGNAL SIGINT", { StopSignal: "SIGINT" }],
  ] as const)
    it(text, () => expect(change([text], { Env: ["PATH=/bin"] })).to.deep.equal({ Env: ["PATH=/bin"], ...settings }));

  it("refuses others", () => {
    for (const text of ["RUN true", "FROM x", "ENV", "EXPOSE web", "HEALTHCHECK --x=1 CMD a", "NONSENSE a", ""])
      expect(() => change([text]), text).to.throw(/changes|EXPOSE|parse error/);
  });
});
