// Uses testcontainers, which reads the address of the API from the environment. Prints the results as JSON.
import { GenericContainer } from "testcontainers";

const container = await new GenericContainer("localhost/web:1").withExposedPorts(80).start();
const { output, exitCode } = await container.exec(["sh", "-c", "echo in; exit 2"]);
await container.restart();
const hasPort = container.getMappedPort(80) > 0;
await container.stop();
console.log(JSON.stringify({ hasPort, output, exitCode }));
