/**
 * Deletes traces by query. The query identifies a person, so it is kept only in this component, and never in the URL or
 * in storage. Any change to the criteria discards the preview, so the two always agree.
 */
import { useState } from 'preact/hooks';
import type { DeletionGap, DeletionResult } from '../../../src/common/api-types.ts';
import { formatTraceCount, summarizeGaps } from '../../../src/common/deletion-preview.ts';
import { dayMs } from '../../../src/common/units.ts';
import { currentLocation, replaceParameters } from '../../router.ts';
import { clearRecentSearches } from '../../search-box/saved-searches.ts';
import { Card } from '../../shared/layout.tsx';
import { ManualLink } from '../../shared/manual-link.tsx';
import { TimeRangePicker } from '../../shared/time-range-picker.tsx';
import { DeletionPreview } from './deletion-preview.tsx';
import {
  type DeletionCriteria,
  deletePreviewedTraces,
  formatDeletionKey,
  type PreviewedTraces,
} from './deletion-requests.ts';
import { formatTenantPhrase, GapList, TextField } from './forms.tsx';
import type { Hold } from './hold-requests.ts';
import { useAction } from './use-action.ts';

type Step =
  | { readonly kind: 'edit' }
  /** `attempt` distinguishes consecutive previews. */
  | { readonly kind: 'preview'; readonly attempt: number }
  | DeletedStep;

interface DeletedStep {
  readonly kind: 'deleted';
  readonly result: DeletionResult;
  /** Those of the preview and of the deletion, whose response repeats none of the former. */
  readonly gaps: readonly DeletionGap[];
}

const emptyCriteria: DeletionCriteria = { where: '', range: null, includesLogSources: false };

interface DeletionFormProps {
  readonly tenant: string;
  readonly holds: readonly Hold[];
  /** Also called after a failure, which may have deleted the traces, or revealed a new hold. */
  readonly onChange: () => void;
}

export function DeletionForm({ tenant, holds, onChange }: DeletionFormProps) {
  const [criteria, setCriteria] = useState(emptyCriteria);
  const [step, setStep] = useState<Step>({ kind: 'edit' });
  const action = useAction();
  const { where, range, includesLogSources } = criteria;
  const edit = (changes: Partial<DeletionCriteria>): void => {
    setCriteria({ ...criteria, ...changes });
    setStep({ kind: 'edit' });
  };
  const preview = (query: string): void => {
    action.clearError();
    setCriteria({ ...criteria, where: query });
    setStep({ kind: 'preview', attempt: step.kind === 'preview' ? step.attempt + 1 : 0 });
  };
  const confirm = async (traces: PreviewedTraces, ticket: string): Promise<void> => {
    const result = await deletePreviewedTraces(tenant, traces, ticket).finally(onChange);
    const { complete, gaps } = summarizeGaps([...traces.totals.gaps, ...result.gaps]);
    // The user has probably searched for the same person before.
    clearRecentSearches();
    // An incomplete deletion must be repeated, so it keeps its query.
    if (complete) setCriteria(emptyCriteria);
    setStep({ kind: 'deleted', result, gaps });
    // The user may have left the page during a long deletion.
    if (currentLocation.peek().path === '/ui/records') replaceParameters({ deletion: formatDeletionKey(result) });
  };
  const submit = (event: Event): void => {
    event.preventDefault();
    preview(where);
  };
  return (
    <Card title="Delete traces" description={<ManualLink page="deletion">About deletion</ManualLink>}>
      <div class="records-form">
        <fieldset class="records-form deletion-criteria" disabled={action.isRunning}>
          <form class="toolbar" onSubmit={submit}>
            <TextField
              label="Query"
              placeholder="user.id=4711"
              value={where}
              onChange={(text) => edit({ where: text })}
            />
            <button class={step.kind === 'preview' ? '' : 'primary'} disabled={where.trim() === ''}>
              Preview
            </button>
          </form>
          <div class="toolbar">
            <button aria-pressed={range === null} onClick={() => edit({ range: null })}>
              All time
            </button>
            <TimeRangePicker
              displayed={{ from: range?.from ?? null, to: range?.to ?? null, durationMs: dayMs }}
              onSelect={({ from, to }) => edit({ range: { from, to } })}
            />
            <label title="Also delete the traces that match only by the resource or scope of a log record">
              <input
                type="checkbox"
                checked={includesLogSources}
                onChange={({ currentTarget }) => edit({ includesLogSources: currentTarget.checked })}
              />{' '}
              Match log sources
            </label>
          </div>
        </fieldset>
        {step.kind === 'preview' ? (
          <DeletionPreview
            key={step.attempt}
            tenant={tenant}
            criteria={criteria}
            holds={holds}
            action={action}
            onConfirm={confirm}
            onRewrite={preview}
            cancel={() => edit({})}
          />
        ) : null}
        {step.kind === 'deleted' ? <DeletionOutcome {...step} /> : null}
      </div>
    </Card>
  );
}

function DeletionOutcome({ result: { cell, deletion, traces, spans }, gaps }: DeletedStep) {
  const { complete } = summarizeGaps(gaps);
  return (
    <>
      <p role="status" class={complete ? '' : 'warn'}>
        <b>
          {cell === undefined ? `Deletion ${deletion}` : 'The deletion'} was recorded for{' '}
          {formatTraceCount(traces, spans)}
          {formatTenantPhrase()}
          {complete ? '.' : ', but is incomplete: matching spans may remain readable.'}
        </b>{' '}
        Follow its purge below.
      </p>
      <GapList gaps={gaps} />
    </>
  );
}
