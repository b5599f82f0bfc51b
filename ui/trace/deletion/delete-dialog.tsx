/** A dialog that permanently deletes the trace. The user confirms by typing the span count. */
import { summarizeGaps } from '../../../src/common/deletion-preview.ts';
import { pluralize } from '../../format.ts';
import { formatUrl, navigate } from '../../router.ts';
import { deleteTrace, formatDeletionKey } from '../../views/records/deletion-requests.ts';
import { DeletionConfirmation, formatTenantPhrase, MessageDialog, RecordsDialog } from '../../views/records/forms.tsx';
import type { Hold } from '../../views/records/hold-requests.ts';
import { useAction } from '../../views/records/use-action.ts';

interface DeleteDialogProps {
  readonly tenant: string;
  readonly traceId: string;
  readonly spanCount: number;
  readonly holds: readonly Hold[];
  readonly close: () => void;
}

export function DeleteDialog({ tenant, traceId, spanCount, holds, close }: DeleteDialogProps) {
  const action = useAction();
  if (holds.length > 0)
    return (
      <MessageDialog title="Delete trace" close={close}>
        <p>
          This trace cannot be deleted while it is held for <b>{holds.map(({ ticket }) => ticket).join(', ')}</b>. You
          can release a hold on the Records page.
        </p>
      </MessageDialog>
    );
  const request = async (ticket: string): Promise<void> => {
    const result = await deleteTrace(tenant, traceId, ticket);
    const { complete, gaps } = summarizeGaps(result.gaps);
    const warnings = gaps.filter((gap) => gap.mayRemainReadable).map(({ message }) => message);
    if (!complete) throw new Error(`The deletion was recorded, but is incomplete. ${warnings.join(' ')}`);
    navigate(formatUrl({ path: '/ui/records', parameters: { deletion: formatDeletionKey(result) } }));
  };
  const contents =
    spanCount === 0 ? 'the log records' : spanCount === 1 ? 'the only span' : `all ${pluralize(spanCount, 'span')}`;
  return (
    <RecordsDialog title="Delete trace" close={close}>
      <p>
        This deletes {contents} of this trace{formatTenantPhrase()} from every node and from the archive. It cannot be
        undone.
      </p>
      <code class="quiet">{traceId}</code>
      <DeletionConfirmation
        action={action}
        count={spanCount}
        submitLabel="Delete trace"
        request={request}
        cancel={close}
      />
    </RecordsDialog>
  );
}
