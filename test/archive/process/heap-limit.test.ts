/** The archive's processes have a heap limit, which must suffice for full row groups of any shape. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { FilterReader } from '../../../src/archive/filter-file.ts';
import { toFilterKey } from '../../../src/archive/file-name.ts';
import { ReadingProcess } from '../../../src/archive/process/reading-process.ts';
import { createWritingProcess } from '../../../src/archive/process/writing-process.ts';
import { KiB } from '../../../src/common/units.ts';
import { mergeTraceSync } from '../../../src/otlp/trace-merge.ts';
import { asIndex, asTerm, type Entry, zeroHash } from '../../../src/raft/types.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { encodeStartTime, traceIdA, traceIdB } from '../../otlp/bytes.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { bytesField, messageField } from '../../support/protobuf-writer.ts';
import { buildBlock, toAsyncIterable } from './block-fixtures.ts';

interface TraceShape {
  readonly spanCount: number;
  readonly attributeCount: number;
  readonly hasUniqueValues?: boolean;
  readonly resourceBytes?: number;
  readonly hasUniqueResources?: boolean;
}

const exportCount = 100;

const encodeAttribute = (field: number, key: string, value: string): Buffer =>
  messageField(field, [bytesField(1, key), messageField(2, [bytesField(1, value)])]);

/** The first span is in trace B, and all others are in trace A. */
function createExports(shape: TraceShape): Buffer[] {
  const { spanCount, attributeCount, hasUniqueValues = false, resourceBytes = 10, hasUniqueResources = false } = shape;
  const encodeAttributes = (span: number): Buffer =>
    Buffer.concat(
      Array.from({ length: attributeCount }, (_, n) =>
        encodeAttribute(9, `k${n}`, (span * attributeCount + n).toString(36)),
      ),
    );
  const sharedAttributes = encodeAttributes(0);
  const encodeSpan = (span: number): Buffer =>
    messageField(2, [
      bytesField(1, span === 0 ? traceIdB : traceIdA),
      bytesField(2, String(span).padStart(8, '0')),
      bytesField(5, 'work'),
      Buffer.from(encodeStartTime(BigInt(span + 1))),
      hasUniqueValues ? encodeAttributes(span) : sharedAttributes,
    ]);
  const encodeResource = (id: number, spans: readonly number[]): Buffer =>
    messageField(1, [
      messageField(1, [encodeAttribute(1, 'host', String(id).padEnd(resourceBytes, 'x'))]),
      messageField(2, spans.map(encodeSpan)),
    ]);
  return Array.from({ length: exportCount }, (_, first) => {
    const spans = Array.from({ length: spanCount / exportCount }, (__, n) => first + n * exportCount);
    return hasUniqueResources
      ? Buffer.concat(spans.map((span) => encodeResource(span, [span])))
      : encodeResource(0, spans);
  });
}

test.each<[string, TraceShape]>([
  ['small spans', { spanCount: 100_000, attributeCount: 5 }],
  ['100 attributes per span', { spanCount: 12_000, attributeCount: 100 }],
  ['unique attribute values', { spanCount: 12_000, attributeCount: 100, hasUniqueValues: true }],
  ['10,000 attributes per span', { spanCount: 100, attributeCount: 10_000 }],
  ['a large resource', { spanCount: 20_000, attributeCount: 1, resourceBytes: 8 * KiB }],
  ['one resource per span', { spanCount: 50_000, attributeCount: 1, resourceBytes: 200, hasUniqueResources: true }],
])('writes, reads, verifies, copies and purges a large trace with %s', async (_, shape) => {
  const directory = createTestDirectory('archive-heap');
  const location = join(directory, 'archive');
  const writer = createWritingProcess({ location, directory: join(directory, 'scratch') });
  const reader = new ReadingProcess({ location, duckdb: null, directory });
  onTestFinished(async () => void (await Promise.all([writer.close(), reader.close()])));
  const bodies = createExports(shape);
  const entries = bodies.map((body, n): Entry => ({
    ...{ index: asIndex(n + 1), term: asTerm(1), kind: 'block', timeMs: n },
    ...{ previousHash: zeroHash, payloadHash: zeroHash, hash: zeroHash, payload: buildBlock(body, n) },
  }));
  const [file] = await writer.write({
    ...{ cluster: 'c1', isNewArchive: true, epoch: '687f40c2', keep: [], proofs: true },
    ...{ first: asIndex(1), last: asIndex(exportCount), cleanTo: asIndex(0) },
    readBlocks: () => toAsyncIterable(entries.map((entry) => [entry])),
    readAdjacentBlocks: () => toAsyncIterable([]),
  });
  assert(file !== undefined);

  const filter = new FilterReader(readFileSync(join(location, toFilterKey(file.name))), 'the filter');
  for (const traceId of [traceIdB, traceIdA]) {
    const groups = filter.findGroupsWithTrace(computeFingerprint(traceId));
    const messages = await reader.readTrace(traceId, [{ file, groups }]);
    assert.deepEqual(mergeTraceSync(messages, traceId), mergeTraceSync(bodies, traceId), 'the trace has changed');
  }
  expect(await reader.verify(file)).toEqual([]);
  const largeTraceFiles = [{ spans: shape.spanCount - 1 }];
  expect(await writer.copyTraces(file, [{ traceId: traceIdA.toString('hex') }])).toMatchObject(largeTraceFiles);
  const deletion = { deletedTraces: [{ traceIds: traceIdB }], cleanTo: asIndex(exportCount + 1) };
  expect(await writer.purge({ file, ...deletion })).toMatchObject(largeTraceFiles);
});
