/** Connecting to peers by host name while the DNS server works, hangs or fails. */
import type { LookupAddress } from 'node:dns';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { toError } from '../../src/common/errors.ts';
import type { PipeListener } from '../../src/platform/pipe.ts';
import { DnsCache } from '../../src/platform/real/dns-cache.ts';
import { RealPipeNetwork } from '../../src/platform/real/pipe.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

const loopback: LookupAddress[] = [{ address: '127.0.0.1', family: 4 }];
const neverResolves = new Promise<never>(() => undefined);
let listener: PipeListener;
beforeAll(async () => {
  listener = await new RealPipeNetwork().listen({ host: '127.0.0.1', port: 0 }, (pipe) => pipe.close());
});
afterAll(async () => listener.close());

/** Creates a network whose DNS server returns `responses` in order, and then repeats the last one. */
function createNetwork(...responses: readonly (() => Promise<LookupAddress[]>)[]) {
  const queries: string[] = [];
  const dnsCache = new DnsCache((name) => {
    const respond = responses[Math.min(queries.length, responses.length - 1)] ?? (() => neverResolves);
    queries.push(name);
    return respond();
  });
  const network = new RealPipeNetwork({ dnsCache });
  const connect = async (host: string, timeoutMs = hangTimeoutMs): Promise<string> => {
    const connecting = network.connect({ host, port: listener.address.port }, { timeoutMs });
    try {
      (await connecting).close();
      return 'connected';
    } catch (error) {
      return toError(error).message;
    }
  };
  return { queries, connect };
}

test('reports a resolution failure as a DNS error, not as a peer failure', async () => {
  const dnsError = Object.assign(new Error('getaddrinfo EAI_AGAIN m2'), { code: 'EAI_AGAIN', syscall: 'getaddrinfo' });
  const { connect } = createNetwork(() => Promise.reject(dnsError));
  expect(await connect('m2')).toBe('failed to resolve host m2');
});

test('queries an unresponsive DNS server once per name, however many attempts are made', async () => {
  const { connect, queries } = createNetwork(() => neverResolves);
  const results = await Promise.all(['m2', 'm2', 'm3'].map((name) => connect(name, 10)));
  expect(results).toEqual(['m2', 'm2', 'm3'].map((name) => `failed to resolve host ${name}`));
  expect(queries).toEqual(['m2', 'm3']);
});

test('uses the last known address during a DNS outage', async () => {
  const { connect, queries } = createNetwork(
    () => Promise.resolve(loopback),
    () => Promise.reject(new Error('away')),
    () => neverResolves,
  );
  for (let attempt = 0; attempt < 3; attempt += 1) expect(await connect('m2', 2_000)).toBe('connected');
  expect(queries).toHaveLength(3);
});

// Only Linux routes all of 127.0.0.0/8 to the loopback interface.
test.runIf(process.platform === 'linux')(
  'reports the error for each address if none accepts the connection',
  async () => {
    const { connect } = createNetwork(async () =>
      ['127.0.0.2', '127.0.0.3'].map((address) => ({ address, family: 4 })),
    );
    expect(await connect('m2')).toMatch(
      /^connect ECONNREFUSED 127\.0\.0\.2:\d+, connect ECONNREFUSED 127\.0\.0\.3:\d+$/,
    );
  },
);
