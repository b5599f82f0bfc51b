/**
 * Allocates ports for local processes. Each program reserves a range by listening on its first port for as long as it
 * runs. Other programs that use this module therefore never take the port of a node that is about to start, or that is
 * temporarily down.
 */
import { createServer } from 'node:net';

const host = '127.0.0.1';

export interface NodePorts {
  readonly grpc: number;
  readonly http: number;
  readonly peer: number;
}

/**
 * The ranges lie below the ephemeral ports, which start at 32768, so a port is still free when its node restarts. They
 * lie above 10080, the highest port that `fetch` blocks.
 */
const portRanges = { first: 10_100, size: 300, count: 72 } as const;

/** The first port of the range that this program has reserved. */
let reservedFirstPort: Promise<number> | undefined;
let lastOffset = 0;

async function reserveRange(): Promise<number> {
  const firstRangeIndex = Math.floor(Math.random() * portRanges.count);
  for (let attempt = 0; attempt < portRanges.count; attempt += 1) {
    const firstPort = portRanges.first + portRanges.size * ((firstRangeIndex + attempt) % portRanges.count);
    if (await tryListen(firstPort, true)) return firstPort;
  }
  throw new Error(`no free port range at or above ${portRanges.first}: stop some of the programs that use these ports`);
}

/** Whether listening on the port succeeds. With `keepListening`, the port stays bound until this program exits. */
function tryListen(port: number, keepListening = false): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', () => resolve(false));
    server.listen({ host, port, exclusive: true }, () => {
      if (keepListening) resolve(server.unref().listening);
      else server.close(() => resolve(true));
    });
  });
}

export const isPortTaken = async (port: number): Promise<boolean> => !(await tryListen(port));

/**
 * Returns an unused local port. Ports are allocated round-robin, so one is reused only after all others in the range.
 */
export async function allocatePort(): Promise<number> {
  const firstPort = await (reservedFirstPort ??= reserveRange());
  for (let attempt = 1; attempt < portRanges.size; attempt += 1) {
    lastOffset = (lastOffset % (portRanges.size - 1)) + 1;
    const port = firstPort + lastOffset;
    if (await tryListen(port)) return port;
  }
  throw new Error(`all local ports from ${firstPort} to ${firstPort + portRanges.size - 1} are in use`);
}

export async function allocateNodePorts(nodeCount: number): Promise<NodePorts[]> {
  return Promise.all(
    Array.from({ length: nodeCount }, async () => {
      const [grpc, http, peer] = await Promise.all([allocatePort(), allocatePort(), allocatePort()]);
      return { grpc, http, peer };
    }),
  );
}
