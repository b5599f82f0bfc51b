/** A scanned span must have the labels that it has in the reference rollups, and thus in the stored ones. */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { visitBlockSpans } from '../../../src/query/spans/block-spans.ts';
import { getClassLabels } from '../../../src/query/rollups/span-labels.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import type { RollupLabels } from '../../../src/store/blocks/rollups.ts';
import { randomExport } from '../../store/blocks/random-spans.ts';
import { formatLabelBits, getRollupKey, computeReferenceRollups } from '../../store/blocks/reference-rollups.ts';
import { isDeep } from '../../support/depth.ts';
import { bytesField, messageField, varintField } from '../../support/protobuf-writer.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import { sumCounts } from '../../../src/query/counts.ts';

function scanLabels(request: Uint8Array): RollupLabels[] {
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget: 4_000 });
  builder.add(request, walkExportSync(request, limits));
  const labels: RollupLabels[] = [];
  const block = new BlockReader(builder.seal(1, 1).payload, realCodec);
  runSync(
    visitBlockSpans(
      block,
      Visibility.all,
      (span) => void labels.push(getClassLabels({ ...span, kind: 'span' }) as RollupLabels),
    ),
  );
  return labels;
}

test('matches the reference for random exports with versions, called addresses and fields in any order', () => {
  const random = new SeededRandom(11);
  for (let remaining = isDeep ? 1_000 : 40; remaining > 0; remaining -= 1) {
    const options = { nowMs: 1_750_000_000_000, serviceCount: 3, versionCount: 3, operationCount: 4, addressCount: 40 };
    const request = randomExport(random, 60, options);
    const actual = scanLabels(request).map(({ kind, status, isRoot, ...names }) =>
      getRollupKey({ ...names, minute: 0, bits: formatLabelBits(kind, status, isRoot) }),
    );
    const expected = [...computeReferenceRollups([request]).values()].flatMap((row) =>
      Array.from({ length: sumCounts([...row.buckets.values()]) }, () => getRollupKey({ ...row, minute: 0 })),
    );
    expect(actual.toSorted()).toEqual(expected.toSorted());
  }
});

test('assigns a span with an overlong address to the overflow series, as stored rollups do', () => {
  const span = messageField(2, [
    ...[bytesField(1, Buffer.alloc(16, 1)), bytesField(2, Buffer.alloc(8, 1)), bytesField(5, 'GET'), varintField(6, 3)],
    encodeAttribute(9, 'server.address', 'a'.repeat(129)),
  ]);
  const resource = messageField(1, [encodeAttribute(1, 'service.name', 'shop')]);
  expect(scanLabels(messageField(1, [resource, messageField(2, [span])]))).toEqual([
    {
      ...{ service: 'shop', version: '', operation: '', to: '' },
      isTruncated: true,
      isOverflow: true,
      kind: 3,
      status: 0,
      isRoot: true,
    },
  ]);
});
