/** Actions on a whole trace: move to neighboring traces of the same operation, compare, download and delete. */
import { getErrorMessage } from '../api.ts';
import { navigate } from '../router.ts';
import { useShortcuts } from '../shortcuts.ts';
import { MenuItem } from '../shared/menu.tsx';
import { showToast } from '../shell/clipboard.ts';
import { ActionsMenu } from './deletion/actions-menu.tsx';
import type { AnalyzedTrace } from './worker-protocol.ts';
import type { TraceReader } from './trace-reader.ts';
import { getRootOperation, findNextTrace, findPreviousTrace } from './same-operation.ts';
import { findMainRoot, noIndex } from './trace.ts';
import { nsPerMs } from '../../src/common/units.ts';
import { getServerTimeMs } from '../server-clock.ts';

interface TraceActionsProps {
  readonly id: string;
  readonly loaded: AnalyzedTrace;
  readonly reader: TraceReader;
}

export function TraceActions({ id, loaded, reader }: TraceActionsProps) {
  const { trace } = loaded;
  const root = findMainRoot(trace);
  const openRelatedTrace = async (relation: 'earlier' | 'later' | 'median'): Promise<void> => {
    if (root === noIndex || trace.isOrphan[root] === 1)
      return showToast('Cannot find related traces, because the root span is missing.');
    const rootOperation = getRootOperation(trace, root);
    if (relation === 'median') {
      const durationNs = trace.isError[root] === 1 ? null : (trace.durationNs[root] as number);
      const { findMedianTrace } = await import('./median-trace.ts');
      const median = await findMedianTrace(rootOperation, { traceId: id, durationNs });
      if (median === null) return showToast('No successful trace of this operation was found to compare with.');
      // `like` is the number of traces that the median was taken from.
      return navigate(`/ui/compare/${id}/${median.traceId}?like=${median.count}`);
    }
    const nowNs = BigInt(getServerTimeMs()) * nsPerMs;
    const traceId = await (relation === 'earlier'
      ? findPreviousTrace(rootOperation)
      : findNextTrace(rootOperation, nowNs));
    if (traceId === null) return showToast(`No ${relation} trace of this operation was found.`);
    return navigate(`/ui/trace/${traceId}`);
  };
  const save = async (): Promise<void> => {
    if (!loaded.isComplete) return showToast('The trace is still loading. Try again when it has finished.');
    const { saveTrace } = await import('./save.ts');
    return saveTrace(id, loaded, reader);
  };
  const withErrorToast = (action: () => Promise<void>) => (): void =>
    void action().catch((error: unknown) => showToast(getErrorMessage(error)));
  const openPrevious = withErrorToast(() => openRelatedTrace('earlier'));
  const openNext = withErrorToast(() => openRelatedTrace('later'));
  const compare = withErrorToast(() => openRelatedTrace('median'));
  useShortcuts({ previousTrace: openPrevious, nextTrace: openNext, compare });
  return (
    <div class="toolbar">
      <button
        class="icon"
        aria-label="Previous trace"
        title="Previous trace of this operation ([)"
        onClick={openPrevious}
      >
        <Chevron path="M9 3 5 7l4 4" />
      </button>
      <button class="icon" aria-label="Next trace" title="Next trace of this operation (])" onClick={openNext}>
        <Chevron path="m5 3 4 4-4 4" />
      </button>
      <button title="Compare with the median trace of this operation (b)" onClick={compare}>
        Compare
      </button>
      <ActionsMenu traceId={id} spanCount={loaded.isComplete ? trace.spanCount : null}>
        <MenuItem onSelect={withErrorToast(save)}>Download as HTML</MenuItem>
      </ActionsMenu>
    </div>
  );
}

const Chevron = ({ path }: { readonly path: string }) => (
  <svg width="14" height="14" fill="none" stroke="currentColor" stroke-width="1.5" aria-hidden="true">
    <path d={path} />
  </svg>
);
