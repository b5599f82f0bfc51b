/** The call graph that a gateway builds from whole traces. */
import { expect, test } from 'vitest';
import { recordScopeMarker } from '../../../src/otlp/logs/stored-record.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { CallGraphBuilder } from '../../../src/query/service-map/call-graph.ts';
import { allTime } from '../../../src/query/time/time-range.ts';
import { encodeSpanFields } from '../../otlp/bytes.ts';

test('the placeholder for the log records of a missing span is not counted, and adds no service', () => {
  const bytes = encodeSpanFields();
  const scope = { resourceBytes: new Uint8Array(0), scopeBytes: recordScopeMarker };
  const builder = new CallGraphBuilder(allTime);
  runSync(builder.addTrace([{ scope, bytes, start: 0, end: bytes.length }]));
  expect(builder.result().rows).toEqual([]);
});
