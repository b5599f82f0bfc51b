/** Collects the gaps and warnings of an export's parts, and decides whether it is complete. */
import type { ExportResult } from '../../common/export-stream.ts';
import { pluralize } from '../../common/format.ts';
import { formatGapFields } from '../../common/gap-encoding.ts';
import { describeGaps, type Gap, isCompleteDespite, mergeGaps } from '../../common/gaps.ts';
import type { ReportScope } from '../../common/report-scope.ts';
import type { ExportPart } from './export-part.ts';

export class ExportSummary {
  gaps: readonly Gap[] = [];
  rows = 0;
  fraction = 0;
  readonly #scope: ReportScope;
  readonly #hasStart: boolean;
  readonly #warnings = new Set<string>();
  readonly #noteCounts = new Map<string, number>();

  constructor(scope: ReportScope, { hasStart }: { readonly hasStart: boolean }) {
    this.#scope = scope;
    this.#hasStart = hasStart;
  }

  add({ rows = 0, fraction, gaps = [], warnings = [], notes = [] }: ExportPart): void {
    this.rows += rows;
    // The figure is rounded, as that of a long query is.
    if (fraction !== undefined) this.fraction = Math.min(0.99, Math.floor(100 * fraction) / 100);
    this.gaps = mergeGaps(this.gaps, gaps);
    for (const warning of warnings) this.#warnings.add(warning);
    for (const note of notes) this.#noteCounts.set(note, (this.#noteCounts.get(note) ?? 0) + 1);
  }

  get result(): ExportResult {
    const { gaps } = this;
    const counted = Array.from(this.#noteCounts, ([note, count]) => `${note} (${pluralize(count, 'cell')}).`);
    return {
      rows: this.rows,
      isComplete: isCompleteDespite(gaps, { hasStart: this.#hasStart }),
      warnings: [...new Set([...describeGaps(gaps, 'time range'), ...this.#warnings, ...counted])],
      gaps: formatGapFields(gaps).gaps,
      scope: this.#scope,
    };
  }
}
