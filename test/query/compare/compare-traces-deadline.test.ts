/** A comparison that reaches its deadline reads fewer traces than planned. Its result must still be unbiased. */
import { expect, test } from 'vitest';
import { bytesField, messageField } from '../../../src/cli/dev/sample/protobuf-writer.ts';
import { encodeAttribute } from '../../../src/cli/dev/sample/span-fields.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../../src/platform/real/executor.ts';
import { compareTraces } from '../../../src/query/compare/compare-traces.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { createReadView, type RemoteTraces } from '../../../src/query/read-view.ts';
import { Visibility } from '../../../src/query/visibility.ts';

const routes = ['a', 'b', 'c', 'd'];
/** 200 single-span traces, divided evenly among the routes. A quarter of each route's traces are slow. */
const traces = Array.from({ length: 200 }, (_, index) => ({
  id: `${index}`.padStart(16, 't'),
  startNs: BigInt(index + 1),
  route: routes[index % 4] as string,
  isSlow: index % 16 < 4,
}));
/** Serves the traces as a gateway's cells would. Understands only conditions on `slow` and on the operation. */
const remote: RemoteTraces = {
  finders: [
    async function* (condition, { fromNs, toNs }) {
      const text = formatQuery({ traces: { kind: 'some', spans: condition }, lastMs: null });
      const route = /operation:(\w)/.exec(text)?.[1];
      const matches = traces.filter(
        (trace) =>
          trace.isSlow === text.includes('slow=yes') &&
          (route === undefined || trace.route === route) &&
          trace.startNs >= fromNs &&
          trace.startNs <= toNs,
      );
      yield { traces: matches.toReversed().map(({ id, startNs }) => ({ id, newestNs: startNs })), searchedToNs: null };
    },
  ],
  read: async (id) => {
    const { route = '', isSlow } = traces.find((trace) => trace.id === Buffer.from(id).toString('latin1')) ?? {};
    const span = [bytesField(1, id), bytesField(2, Buffer.alloc(8, 1)), bytesField(5, route)];
    const attributes = [encodeAttribute(9, 'route', route), encodeAttribute(9, 'slow', isSlow ? 'yes' : 'no')];
    const resource = messageField(1, [encodeAttribute(1, 'service.name', 'bank')]);
    return [messageField(1, [resource, messageField(2, [messageField(2, [...span, ...attributes])])])];
  },
};

test.each([60, 90, 1_000])(
  'does not attribute slowness to a route when the deadline expires after %i clock reads',
  async (deadlineMs) => {
    let nowMs = 0;
    const { differences } = await compareTraces(
      {
        ...{ inside: parseQuery('slow=yes').traces, outside: parseQuery('slow=no').traces },
        ...{ time: { fromNs: 0n, toNs: 200n }, isStratified: true, isImplied: () => false },
      },
      createReadView({
        clock: { monotonicMs: () => (nowMs += 1) },
        deadlineMs,
        codec: realCodec,
        executor: openRealExecutor(),
        visibility: Visibility.all,
        logs: [],
        remote,
      }),
    );
    const conditions = differences.map(
      ({ condition }) => condition && formatQuery({ traces: { kind: 'some', spans: condition }, lastMs: null }),
    );
    expect(conditions).toEqual(['slow=yes']);
  },
);
