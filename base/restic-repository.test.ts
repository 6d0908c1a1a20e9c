import { expect } from "chai";
import { readResticSecret, reusedPassword, secretText, sftpServerOf, urlProblem } from "./restic-repository.ts";

describe("the address of a repository", () => {
  for (const url of [
    "/mnt/a b",
    "s3:https://s3.example.com:9000/b",
    "sftp:u@h:/p",
    "sftp://[::1]:22//p",
    "rest:http://h/",
  ])
    it(`may be ${url}`, () => expect(urlProblem(url)).to.equal(undefined));

  for (const url of ["", "backups", "s3://bucket/path", "ftp:h", "sftp:-oProxyCommand=x:/p", "sftp:a b@h:/p", "/a\nb"])
    it(`may not be ${JSON.stringify(url)}`, () => expect(urlProblem(url)).to.have.property("remedy"));

  it("has no password, and an error does not repeat one", () =>
    expect(urlProblem("rest:https://me:sesame@h/").reason).to.include("password").and.not.include("sesame"));

  it("names its SSH server", () =>
    expect({ ...sftpServerOf("sftp://me@h.test:2222//p") }).to.deep.equal({
      user: "me",
      host: "h.test",
      port: "2222",
    }));
});

describe("the secret of a repository", () => {
  const read = (text) => readResticSecret(Buffer.from(text));

  it("is read as people save it", () =>
    expect([...read('\ufeff# mine\r\nexport RESTIC_PASSWORD="a=b #c"\r\n')]).to.deep.equal([
      ["RESTIC_PASSWORD", "a=b #c"],
    ]));

  for (const line of [
    "LD_PRELOAD=sesame",
    "RESTIC_PASSWORD_COMMAND=sesame",
    "RESTIC_PASSWORD_FILE=sesame",
    "sesame",
    "TSWARM_SSH_KEY=sesame",
    "TSWARM_SSH_HOST_KEY=sesame",
  ])
    it(`may not have ${line}`, () =>
      expect(read(`RESTIC_PASSWORD=x\n${line}`).reason)
        .to.be.a("string")
        .and.not.include("sesame"));

  it("is written as it is read", () => {
    const variables = { RESTIC_PASSWORD: ` "a" #'`, AWS_PROFILE: "" };
    expect(Object.fromEntries(read(secretText({ url: "/", variables })))).to.deep.equal(variables);
  });

  it("may not have its password in a variable that workers get", () => {
    const reasonWith = (more) => reusedPassword({ url: "/", variables: { RESTIC_PASSWORD: "a b", ...more } })?.reason;
    expect(reasonWith({ RESTIC_REST_PASSWORD: "a b" }))
      .to.include("RESTIC_REST_PASSWORD")
      .and.not.include("a b");
    expect(reasonWith({ HTTPS_PROXY: "http://me:a%20b@proxy" })).to.include("HTTPS_PROXY");
    expect(reasonWith({ AWS_PROFILE: "a bc" })).to.equal(undefined);
  });

  it("needs a password", () => expect(read("RESTIC_PASSWORD=").reason).to.equal("has no password"));
});
