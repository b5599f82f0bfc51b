/** What people can do with a trace: go to others like it, compare it with them, and save it. */
import { navigate } from '../router.ts';
import { useShortcuts } from '../shortcuts.ts';
import { lazy } from '../shared/lazy.tsx';
import { showToast } from '../shell/clipboard.ts';
import type { OpenedTrace } from './messages.ts';
import type { TraceReader } from './reader.ts';
import { rootOf, traceAfter, traceBefore } from './same-operation.ts';
import { mainRoot, none } from './trace.ts';
import { nsPerMs } from '../../src/common/units.ts';

interface ActionsProps {
  readonly id: string;
  readonly opened: OpenedTrace;
  readonly reader: TraceReader;
}

const DeleteButton = lazy(async () => (await import('./deletion/delete-button.tsx')).DeleteButton);

export function Actions({ id, opened, reader }: ActionsProps) {
  const { trace } = opened;
  const root = mainRoot(trace);
  const others = async (which: 'before' | 'after' | 'typical'): Promise<void> => {
    if (root === none || trace.isOrphan[root] === 1)
      return showToast('The root span is missing, so no trace is like this one.');
    const start = rootOf(trace, root);
    if (which === 'typical') {
      const durationNs = trace.isError[root] === 1 ? null : (trace.durationNs[root] as number);
      const { typicalTrace } = await import('./typical.ts');
      const typical = await typicalTrace(start, { traceId: id, durationNs });
      if (typical === null) return showToast('No other trace of this operation succeeded around that time.');
      return navigate(`/ui/compare/${id}/${typical.traceId}?like=${typical.count}`);
    }
    const nowNs = BigInt(Date.now()) * nsPerMs;
    const found = await (which === 'before' ? traceBefore(start) : traceAfter(start, nowNs));
    if (found === null) return showToast(`No trace of this operation came ${which} this one.`);
    return navigate(`/ui/trace/${found}`);
  };
  const save = async (): Promise<void> => {
    if (!opened.isWhole) return showToast('The rest of the trace is on its way. Save it when all of it is here.');
    const { saveTrace } = await import('./save.ts');
    return saveTrace(id, opened, reader);
  };
  const run = (action: () => Promise<void>) => (): void =>
    void action().catch((reason: unknown) => showToast(reason instanceof Error ? reason.message : String(reason)));
  const [before, after, compare] = [
    run(() => others('before')),
    run(() => others('after')),
    run(() => others('typical')),
  ];
  useShortcuts({ sameBefore: before, sameAfter: after, compare });
  return (
    <>
      <span role="group" aria-label="Others like this trace">
        Same operation:
        <button class="bare" title="The previous trace of the same operation" onClick={before}>
          previous <kbd aria-hidden="true">[</kbd>
        </button>
        <button class="bare" title="The next trace of the same operation" onClick={after}>
          next <kbd aria-hidden="true">]</kbd>
        </button>
        <button class="bare" title="Compare with the median trace of this operation" onClick={compare}>
          compare <kbd aria-hidden="true">b</kbd>
        </button>
      </span>
      <button class="bare" title="As one HTML file that opens without a node" onClick={run(save)}>
        save
      </button>
      {opened.isWhole ? <DeleteButton id={id} spans={trace.count} /> : null}
    </>
  );
}
