/** The purge checks find spans by their raw bytes, and must not mistake a list of trace IDs for a span. */
import { expect, test } from 'vitest';
import { scanTraceIds } from './deleted-traces.ts';

const traceId = '9ccf102984fb5a05019b6fc132754cd8';
/** Ends with `0a10`, the protobuf tag and length that precede the trace ID of a span. */
const idEndingWithTag = '77dd10d228d53bd16838857442450a10';

test.for<[string, string, string[]]>([
  ['finds the trace ID of a span', `0a10${traceId}12080102030405060708`, [traceId]],
  ['finds no span at the end of a list of IDs', idEndingWithTag + traceId, []],
  ['finds no span in the middle of a list of IDs', idEndingWithTag + traceId + traceId, []],
])('%s', ([, hex, expected]) => {
  expect(scanTraceIds(Buffer.from(hex, 'hex'))).toEqual(expected);
});
