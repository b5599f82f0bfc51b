/** Searches for the traces of a deletion, and asks for a confirmation. It is mounted anew for each search. */
import { useMemo, useState } from 'preact/hooks';
import {
  countTracesToConfirm,
  describeMatches,
  describeNoMatch,
  hasTracesToDelete,
} from '../../../src/common/deletion-preview.ts';
import { ApiError } from '../../api.ts';
import { formatCount, pluralize } from '../../format.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { parseLastCondition, setLastCondition } from '../traces/search-period.ts';
import { addBraces } from '../usage/query-groups.ts';
import { type DeletionCriteria, previewDeletion, type PreviewedTraces } from './deletion-requests.ts';
import { DeletionConfirmation, formatTenantPhrase, GapList } from './forms.tsx';
import type { Hold } from './hold-requests.ts';
import type { Action } from './use-action.ts';

const maxListedTraces = 10;

interface DeletionPreviewProps {
  readonly tenant: string;
  readonly criteria: DeletionCriteria;
  readonly holds: readonly Hold[];
  readonly action: Action;
  readonly onConfirm: (traces: PreviewedTraces, ticket: string) => Promise<void>;
  /** Replaces the query, and previews it. */
  readonly onRewrite: (where: string) => void;
  readonly cancel: () => void;
}

export function DeletionPreview(props: DeletionPreviewProps) {
  const { tenant, criteria, onRewrite, cancel } = props;
  const [foundCount, setFoundCount] = useState(0);
  const { value, error } = useRequest(tenant, (signal) => previewDeletion(tenant, criteria, signal, setFoundCount));
  if (value !== null) return <Matches {...props} traces={value} />;
  if (error === null)
    return (
      <div class="toolbar">
        <span role="status">Searching… {pluralize(foundCount, 'trace')} found so far.</span>
        <button onClick={cancel}>Cancel</button>
      </div>
    );
  const suggestion = error instanceof ApiError ? error.suggestion : null;
  return (
    <ErrorMessage error={error}>
      {suggestion === null ? null : (
        <button class="bare" onClick={() => onRewrite(suggestion)}>
          Preview <code>{suggestion}</code>
        </button>
      )}
    </ErrorMessage>
  );
}

function Matches(props: DeletionPreviewProps & { readonly traces: PreviewedTraces }) {
  const { traces, criteria, holds, action, onConfirm, onRewrite, cancel } = props;
  const { totals, traceIds } = traces;
  const heldIds = useMemo(() => {
    const allHeldIds = new Set(holds.map(({ traceId }) => traceId));
    return traceIds.filter((id) => allHeldIds.has(id));
  }, [traceIds, holds]);
  const count = countTracesToConfirm([totals]);
  const hasMatches = hasTracesToDelete(totals);
  return (
    <>
      <p role="status">
        <b>{hasMatches ? describeMatches(totals).join(' ') : describeNoMatch(totals.gaps)}</b>
      </p>
      <TraceLinks traceIds={traceIds} />
      <GapList gaps={totals.gaps} />
      {heldIds.length > 0 ? (
        <div class="notice warn records-form" role="alert">
          <p>
            Nothing can be deleted, because {pluralize(heldIds.length, 'matching trace is', 'matching traces are')}{' '}
            under a legal hold. Release the holds below, or leave these traces out.
          </p>
          <TraceLinks traceIds={heldIds} />
          <div>
            <button onClick={() => onRewrite(excludeTraces(criteria.where, heldIds))}>Exclude held traces</button>
          </div>
        </div>
      ) : hasMatches ? (
        <div class="records-form deletion-confirmation">
          <p>The deletion removes these traces{formatTenantPhrase()} with their log records, and cannot be undone.</p>
          <DeletionConfirmation
            action={action}
            count={count}
            submitLabel={`Delete ${pluralize(count, 'trace')}`}
            request={(ticket) => onConfirm(traces, ticket)}
            cancel={cancel}
          />
        </div>
      ) : null}
    </>
  );
}

/** `last:` must stay outside parentheses, and beside conditions on the whole trace, `-trace:` needs its own braces. */
export function excludeTraces(where: string, traceIds: readonly string[]): string {
  const terms = setLastCondition(where, null);
  const groups = addBraces(terms);
  const exclusions = traceIds.map((id) => `-trace:${id}`).join(' ');
  const query = groups === `{${terms}}` ? `(${terms}) ${exclusions}` : `${groups} {${exclusions}}`;
  return setLastCondition(query, parseLastCondition(where));
}

/** The links open a new tab, because leaving the page discards the preview. */
function TraceLinks({ traceIds }: { readonly traceIds: readonly string[] }) {
  if (traceIds.length === 0) return null;
  return (
    <ul class="previewed-traces">
      {traceIds.slice(0, maxListedTraces).map((id) => (
        <li key={id}>
          <a class="plain" href={`/ui/trace/${id}`} target="_blank">
            <code>{id}</code>
          </a>
        </li>
      ))}
      {traceIds.length > maxListedTraces ? <li>and {formatCount(traceIds.length - maxListedTraces)} more</li> : null}
    </ul>
  );
}
