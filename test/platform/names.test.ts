/** Peers that are called by host names, while the name server is well, silent or wrong. */
import type { LookupAddress } from 'node:dns';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { toError } from '../../src/common/errors.ts';
import type { PipeListener } from '../../src/platform/pipe.ts';
import { DnsCache } from '../../src/platform/real/dns-cache.ts';
import { RealPipeNetwork } from '../../src/platform/real/pipe.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

const here: LookupAddress[] = [{ address: '127.0.0.1', family: 4 }];
const silence = new Promise<never>(() => undefined);
let listener: PipeListener;
beforeAll(async () => {
  listener = await new RealPipeNetwork().listen({ host: '127.0.0.1', port: 0 }, (pipe) => pipe.close());
});
afterAll(async () => listener.close());

/** A network whose name server gives these answers, one after the other, and then the last one again. */
function networkWith(...answers: readonly (() => Promise<LookupAddress[]>)[]) {
  const asked: string[] = [];
  const dnsCache = new DnsCache((name) => {
    const answer = answers[Math.min(asked.length, answers.length - 1)] ?? (() => silence);
    asked.push(name);
    return answer();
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
  return { asked, connect };
}

test('a name that cannot be resolved is named, and not the peer blamed', async () => {
  const unknown = Object.assign(new Error('getaddrinfo EAI_AGAIN m2'), { code: 'EAI_AGAIN', syscall: 'getaddrinfo' });
  const { connect } = networkWith(() => Promise.reject(unknown));
  expect(await connect('m2')).toBe('this machine cannot resolve the name m2');
});

test('a silent name server is asked once for each name, however often it is tried', async () => {
  const { connect, asked } = networkWith(() => silence);
  const tries = await Promise.all(['m2', 'm2', 'm3'].map((name) => connect(name, 10)));
  expect(tries).toEqual(['m2', 'm2', 'm3'].map((name) => `this machine cannot resolve the name ${name}`));
  expect(asked).toEqual(['m2', 'm3']);
});

test('a name that was resolved before keeps its address while the name server is away', async () => {
  const { connect, asked } = networkWith(
    () => Promise.resolve(here),
    () => Promise.reject(new Error('away')),
    () => silence,
  );
  for (let time = 0; time < 3; time += 1) expect(await connect('m2', 2_000)).toBe('connected');
  expect(asked).toHaveLength(3);
});

test('a name with several addresses, none of which answers, says so of each', async () => {
  const { connect } = networkWith(async () => ['127.0.0.2', '127.0.0.3'].map((address) => ({ address, family: 4 })));
  expect(await connect('m2')).toMatch(/^connect ECONNREFUSED 127\.0\.0\.2:\d+, connect ECONNREFUSED 127\.0\.0\.3:\d+$/);
});
