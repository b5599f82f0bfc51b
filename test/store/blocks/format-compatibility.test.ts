/**
 * Below format level 3, blocks must be byte-identical to those of Quorate 0.3.1, because its nodes verify each summary
 * against the spans. The expected checksums are those that 0.3.1 produces for these exports.
 */
import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { BlockMerger } from '../../../src/store/blocks/block-merger.ts';
import { simCodec } from '../../sim/platform/codec.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { randomExport } from './random-spans.ts';

test('summaries in format 1 are identical to those of 0.3.1', () => {
  const nowMs = 1_750_000_000_000;
  const random = new SeededRandom(6);
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget: 2_000 });
  const hash = createHash('sha256');
  // The last block exceeds the series limit, which exercises the overflow series.
  for (const operationCount of [5, 50, 3_000]) {
    const request = randomExport(random, 2_000, {
      nowMs,
      serviceCount: 3,
      versionCount: 3,
      operationCount,
      addressCount: 80,
    });
    builder.add(request, walkExportSync(request, limits));
    const summary = new BlockReader(builder.seal(1, nowMs, 1).payload, realCodec).storedSummary;
    builder.tryReset();
    hash.update(summary?.table ?? '').update(summary?.filter.bytes ?? '');
  }
  expect(hash.digest('hex').slice(0, 32)).toBe('23d206adb97f7b238321742d89bffc10');
});

test('blocks below level 3, including merged ones, are identical to those of 0.3.1', () => {
  const nowMs = 1_750_000_000_000;
  const random = new SeededRandom(6);
  // This codec does not compress, so the checksum does not depend on a compression library.
  const builder = new BlockBuilder({ codec: simCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget: 2_000 });
  const buildBlock = (spans: number, operationCount: number): Uint8Array => {
    const request = randomExport(random, spans, {
      nowMs,
      serviceCount: 3,
      versionCount: 3,
      operationCount,
      addressCount: 80,
    });
    builder.add(request, walkExportSync(request, limits));
    const { payload } = builder.seal(1, nowMs, 1);
    builder.tryReset();
    return payload;
  };
  const large = [5, 50, 3_000].map((operations) => buildBlock(2_000, operations));
  const small = [buildBlock(5, 5), buildBlock(5, 5)];
  const hash = createHash('sha256');
  for (const payload of [...large, ...small, new BlockMerger(simCodec).merge(small)]) hash.update(payload ?? '');
  expect(hash.digest('hex').slice(0, 32)).toBe('ee6760ec0df31fd284bce3ca76d15b48');
});
