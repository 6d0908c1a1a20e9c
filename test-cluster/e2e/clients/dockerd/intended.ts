/** Where tswarm answers differently from Debian's dockerd 20.10. Each pattern matches "REQUEST BODY => FIELD: OURS, not THEIRS". */
export const INTENDED: readonly RegExp[] = [
  // tswarm answers as later versions of Docker do.
  /HostConfig\.(?:NetworkMode: bridge, not default|RestartPolicy\.Name: no,|MaskedPaths)/,
  /\.(?:EnableIPv4|DNSNames\.\d): \w+, not nothing/,
  /NetworkSettings\.Sandbox\w+: nothing/,
  /message: (?:invalid restart policy: unknown|unknown or invalid runtime|bad parameter: path|failed to create task)/,
  // A mistake of the client is no error of the server.
  /status: (?:400|404|409|503), not 500/,
  // The runtime and the storage are others. Files are written at the first successful start.
  /HostConfig\.(?:Runtime: crun|CgroupnsMode: private)|GraphDriver\.Data|SpaceReclaimed/,
  /containers\/(?:port|program|user|joined)\/json .* body\.\w+Path: nothing/,
  /containers\/(?:program|joined)\/json .* body\.State\.Error: (?!nothing)/,
  // Networks and endpoints are settled at once, and not at the start.
  /(?:NetworkID|Endpoint\.Spec\.Mode): \w+, not nothing/,
  /connect \{"Container":"joined"\}/,
  // There are no plugins, and the limits of secrets and configs are others.
  /message: (?:logger: no log driver|invalid name: |data: it is empty)/,
  // Earlier versions of tswarm accept a hostname here, so it only causes a warning.
  /"UTSMode":"host"/,
  // The managers pin every image. A client must see the digest in order to ask for the present image by removing it.
  /^GET \/services\/app.* => body\.Spec\.TaskTemplate\.ContainerSpec\.Image: (\S+)@sha256:ID, not \1$/,
];
