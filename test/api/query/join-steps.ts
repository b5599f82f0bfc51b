/** Runs each step of a gateway's join on a node that has the data of read-route-fixtures.ts. */
import { expect } from 'vitest';
import { decodeJoinResult } from '../../../src/api/query/join-result.ts';
import { routes } from '../../../src/api/v1/routes.ts';
import { allTime } from '../../../src/query/time/time-range.ts';
import type { TestNode } from '../test-node.ts';
import { hiddenTraces, leakMarker, mixedTraces, toHexTraceId, visibleTraces } from './read-route-fixtures.ts';

/** The results do not depend on the order of the log. */
export function runJoinSteps(node: TestNode, headers: object): Promise<object[]> {
  const ids = Buffer.from([...visibleTraces, ...mixedTraces, ...hiddenTraces].map(toHexTraceId).join(''), 'hex');
  const time = { fromNs: '0', toNs: `${allTime.toNs}` };
  const step = { q: '{}', time, among: ids.toString('base64'), times: 'extent', limit: 1_000, budgetMs: 60_000 };
  return Promise.all(
    ['spans', 'records', 'content'].map(async (select) => {
      const response = await fetch(node.url + routes.joinTraces.path, {
        method: 'POST',
        headers: { ...headers, 'content-type': 'application/json' },
        body: JSON.stringify({ ...step, select, ...(select === 'records' && { q: 'note=*' }) }),
      });
      expect(response.status).toBe(200);
      const bytes = Buffer.from(await response.arrayBuffer());
      const { state, traces, spans } = decodeJoinResult(bytes);
      expect(state).toBe('complete');
      return {
        ids: new Set(
          Buffer.from(traces?.ids ?? [])
            .toString('hex')
            .match(/.{32}/g),
        ),
        timesNs: traces?.timesNs.toSorted(),
        spanFields: spans?.spans.length,
        hasLeak: bytes.includes(leakMarker),
      };
    }),
  );
}
