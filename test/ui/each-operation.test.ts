/** A reason that is lost among all operations is found within one of them. */
import { expect, test } from 'vitest';
import { joinedDurations, singleDuration } from '../../src/common/duration-quantile.ts';
import type { GroupsAnswer } from '../../src/common/http-answers.ts';
import type { Difference, Differences } from '../../ui/views/traces/differences.ts';
import { type CloserLook, lookCloser, type Questions } from '../../ui/views/traces/each-operation.ts';

const difference = (condition: string, inside: number, outside: number): Difference => ({
  ...{ condition, inside, outside, also: [] },
  ...{ only: `{root} {${condition}}`, without: null },
});
const answer = (inside: number, ...differences: readonly Difference[]): Differences => ({
  ...{ query: '', inside, outside: 60, differences, sampled: true },
});
const nothing = answer(60);

/** Of 100 calls that took 20 ms, some took as long as `slow` says. */
function operation(value: string, slow: readonly number[] = [], errors = 0): GroupsAnswer['groups'][number] {
  const ms = [...Array.from({ length: 100 - slow.length }, () => 20), ...slow];
  const fineDurations = joinedDurations(ms.map((one) => singleDuration(one * 1e6)));
  const of = { calls: [100], errors: [errors], fineDurations, longestNs: fineDurations.longestNs };
  return { value, query: `root operation:${value}`, p50Ns: 20e6, p95Ns: 20e6, ...of };
}

/** A node that gives these answers about single operations, and what it was asked for. */
function node(groups: GroupsAnswer['groups'], answers: Readonly<Record<string, Differences>>) {
  const asked: string[] = [];
  const questions: Questions = {
    operations: async () => ({ groups }),
    compare: async (query) => {
      asked.push(query);
      return answers[query] ?? nothing;
    },
  };
  return { asked, questions };
}

test('a tenant who waits for one operation only', async () => {
  const { asked, questions } = node([operation('Home'), operation('Offers', [300, 300, 300])], {
    'root operation:Offers': answer(20, difference('tenant.id=kestrel', 16, 1), difference('service:db >50ms', 20, 2)),
    'root operation:Home': answer(60, difference('service:db >5ms', 50, 2), difference('cache=hit', 9, 40)),
  });
  const looks: CloserLook[] = [];
  const last = await lookCloser(nothing, 'slow', questions, (look) => void looks.push(look));
  // That a call was slow is no reason, and neither is what the others have.
  expect(last.within).toEqual([
    {
      ...{ operation: 'Offers', query: 'root operation:Offers', inside: 20, outside: 60 },
      differences: [difference('tenant.id=kestrel', 16, 1)],
    },
  ]);
  // The most promising comes first, and the reader sees it before the rest is there.
  expect(asked).toEqual(['root operation:Offers', 'root operation:Home']);
  expect(looks.map(({ within }) => within.length)).toEqual([1, 1]);
});

test('what is known over all operations is not said again', async () => {
  const known = answer(60, difference('tenant.id=kestrel', 40, 2));
  const { questions } = node([operation('Home'), operation('Offers')], {
    'root operation:Home': answer(20, difference('tenant.id=kestrel', 16, 1)),
  });
  expect((await lookCloser(known, 'slow', questions, () => {})).within).toEqual([]);
});

test('nobody asks twice about the only operation, or about those in which too few traces failed', async () => {
  const alone = node([operation('Home')], {});
  await lookCloser(nothing, 'slow', alone.questions, () => {});
  expect(alone.asked).toEqual([]);
  const failing = node([operation('Home', [], 3), operation('Offers', [], 4), operation('Search', [], 9)], {});
  await lookCloser(nothing, 'failed', failing.questions, () => {});
  expect([...new Set(failing.asked)]).toEqual(['root operation:Search', 'root operation:Offers']);
});
