/** Actions on a whole trace: move to neighboring traces of the same operation, compare, save and delete. */
import { navigate } from '../router.ts';
import { useShortcuts } from '../shortcuts.ts';
import { lazy } from '../shared/lazy.tsx';
import { showToast } from '../shell/clipboard.ts';
import type { AnalyzedTrace } from './worker-protocol.ts';
import type { TraceReader } from './trace-reader.ts';
import { getRootOperation, findNextTrace, findPreviousTrace } from './same-operation.ts';
import { findMainRoot, noIndex } from './trace.ts';
import { nsPerMs } from '../../src/common/units.ts';

interface TraceActionsProps {
  readonly id: string;
  readonly loaded: AnalyzedTrace;
  readonly reader: TraceReader;
}

const DeleteButton = lazy(async () => (await import('./deletion/delete-button.tsx')).DeleteButton);

export function TraceActions({ id, loaded, reader }: TraceActionsProps) {
  const { trace } = loaded;
  const root = findMainRoot(trace);
  const openRelatedTrace = async (relation: 'before' | 'after' | 'typical'): Promise<void> => {
    if (root === noIndex || trace.isOrphan[root] === 1)
      return showToast('The root span is missing, so no trace is like this one.');
    const rootOperation = getRootOperation(trace, root);
    if (relation === 'typical') {
      const durationNs = trace.isError[root] === 1 ? null : (trace.durationNs[root] as number);
      const { findMedianTrace } = await import('./median-trace.ts');
      const median = await findMedianTrace(rootOperation, { traceId: id, durationNs });
      if (median === null) return showToast('No other trace of this operation succeeded around that time.');
      return navigate(`/ui/compare/${id}/${median.traceId}?like=${median.count}`);
    }
    const nowNs = BigInt(Date.now()) * nsPerMs;
    const traceId = await (relation === 'before'
      ? findPreviousTrace(rootOperation)
      : findNextTrace(rootOperation, nowNs));
    if (traceId === null) return showToast(`No trace of this operation came ${relation} this one.`);
    return navigate(`/ui/trace/${traceId}`);
  };
  const save = async (): Promise<void> => {
    if (!loaded.isComplete) return showToast('The rest of the trace is on its way. Save it when all of it is here.');
    const { saveTrace } = await import('./save.ts');
    return saveTrace(id, loaded, reader);
  };
  const withErrorToast = (action: () => Promise<void>) => (): void =>
    void action().catch((error: unknown) => showToast(error instanceof Error ? error.message : String(error)));
  const [openPrevious, openNext, compare] = [
    withErrorToast(() => openRelatedTrace('before')),
    withErrorToast(() => openRelatedTrace('after')),
    withErrorToast(() => openRelatedTrace('typical')),
  ];
  useShortcuts({ previousTrace: openPrevious, nextTrace: openNext, compare });
  return (
    <>
      <span role="group" aria-label="Others like this trace">
        Same operation:
        <button class="bare" title="The previous trace of the same operation" onClick={openPrevious}>
          previous <kbd aria-hidden="true">[</kbd>
        </button>
        <button class="bare" title="The next trace of the same operation" onClick={openNext}>
          next <kbd aria-hidden="true">]</kbd>
        </button>
        <button class="bare" title="Compare with the median trace of this operation" onClick={compare}>
          compare <kbd aria-hidden="true">b</kbd>
        </button>
      </span>
      <button class="bare" title="As one HTML file that opens without a node" onClick={withErrorToast(save)}>
        save
      </button>
      {loaded.isComplete ? <DeleteButton traceId={id} spanCount={trace.count} /> : null}
    </>
  );
}
