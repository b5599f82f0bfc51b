import { limits } from '../../src/common/limits.ts';
import { walkExportSync } from '../../src/otlp/walk.ts';
import { listExports } from '../../src/store/blocks/export-list.ts';

/** Equal if a node takes an export for one that comes again. Two clients can use the same ids. */
export function nameOfExport(body: Uint8Array): number {
  const walked = walkExportSync(body, limits);
  return listExports(body, walked, { from: 0, to: walked.spanCount }).next().value?.fingerprint ?? 0;
}
