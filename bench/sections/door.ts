/**
 * What a request costs at the door by what its client shows: a token of Quorate, a token that an identity provider has signed, and one
 * that the node sees for the first time. The door is alone here, because over a connection the difference is lost in the rest.
 */
import { rmSync } from 'node:fs';
import { openAuth } from '../../src/api/auth/auth-watch.ts';
import { Meters } from '../../src/api/metrics/meters.ts';
import { silentLogger as logger } from '../../src/common/logger.ts';
import { realClock as clock } from '../../src/platform/real/clock.ts';
import { IdentityProvider } from '../../test/support/identity-provider.ts';
import { testToken } from '../../test/support/secrets.ts';
import { writeFiles } from '../../test/support/signed-in.ts';
import { summarizeRatios, summarizeRounds } from '../harness/statistics.ts';
import { formatFigure, formatTable } from '../harness/table.ts';

/** Microseconds a request, round by round. */
export interface DoorResult {
  readonly token: readonly number[];
  readonly signed: readonly number[];
  readonly first: readonly number[];
}

const requests = 200_000;
/** Of tokens that the node has not seen, or not in the last minute. */
const firstRequests = 2_000;

export async function measureDoor(rounds: number): Promise<DoorResult> {
  const provider = await IdentityProvider.start();
  const files = writeFiles(provider.url, provider.url);
  const warnings = { warn: () => undefined };
  const { door } = await openAuth(files, { clock, logger, meters: new Meters(), warnings });
  if (door === null) throw new Error('there is no door');
  const headOf = (token: string) => {
    const authorization = `Bearer ${token}`;
    return { headers: { authorization }, rawHeaders: ['authorization', authorization], socket: undefined };
  };
  const [own, signed] = [headOf(testToken('shop')), headOf(await provider.programToken())];
  const usFor = async (count: number, enter: () => unknown): Promise<number> => {
    const sinceMs = performance.now();
    for (let n = 0; n < count; n += 1) {
      const entered = enter();
      if (entered instanceof Promise) await entered;
    }
    return ((performance.now() - sinceMs) * 1_000) / count;
  };
  const result = { token: [] as number[], signed: [] as number[], first: [] as number[] };
  const again = (): unknown => {
    door.forgetPeople();
    return door.enter(signed, 'write');
  };
  // One more round, so that the code is compiled.
  for (let round = 0; round <= rounds; round += 1) {
    const token = await usFor(requests, () => door.enter(own, 'write'));
    const known = await usFor(requests, () => door.enter(signed, 'write'));
    const first = await usFor(firstRequests, again);
    if (round === 0) continue;
    result.token.push(token);
    result.signed.push(known);
    result.first.push(first);
  }
  await provider.stop();
  rmSync(files.directory, { recursive: true });
  return result;
}

export function renderDoor({ token, signed, first }: DoorResult): string[] {
  const row = (name: string, us: readonly number[]): string[] => [
    name,
    formatFigure(summarizeRounds(us).median),
    formatFigure(summarizeRatios(us, token).median),
  ];
  return [
    'the door alone, us a request:',
    ...formatTable(
      ['', 'us', 'ratio'],
      [row('a token of Quorate', token), row('a signed token', signed), row('a signed token, first seen', first)],
    ),
  ];
}
