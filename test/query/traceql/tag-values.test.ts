/** Tag values for query autocompletion. */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { listTagValues } from '../../../src/query/traceql/tag-values.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { WindowSummary } from '../../../src/store/index/window-summary.ts';
import { encodeSpansAsExport, encodeSpanFields } from '../../otlp/bytes.ts';
import { bytesField } from '../../support/protobuf-writer.ts';
import type { ScanWindow } from '../../../src/query/read-view.ts';
import { createTestView } from '../stored-windows.ts';

test('does not list the overflow series of a block with too many operations', async () => {
  const spans = Array.from({ length: 1_100 }, (_, number) => encodeSpanFields(bytesField(5, `operation ${number}`)));
  const request = encodeSpansAsExport(...spans);
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
  builder.add(request, walkExportSync(request, limits));
  const summary = new WindowSummary();
  summary.add(asIndex(1), new BlockReader(builder.seal(1, 0, 2).payload, realCodec).getSummary(new Summarizer(), 0));
  const window = { times: summary, summary: async () => summary, hasDeletedSpans: async () => false };
  const options = { ...createTestView([]), windows: () => [window as unknown as ScanWindow] };
  const values = await listTagValues(
    {
      field: { kind: 'intrinsic', name: 'name', type: 'string' },
      condition: { kind: 'and', operands: [] },
      time: { fromNs: 0n, toNs: 2n ** 64n },
      limit: 10_000,
    },
    options,
  );
  // A block records at most 1,024 operations. The rest are in the overflow series, whose operation name is empty.
  expect(values).toHaveLength(1_024);
  expect(values).not.toContain('');
});
