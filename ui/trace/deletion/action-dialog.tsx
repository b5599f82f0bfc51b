/** The dialog for an administrator's action on a trace. If the page shows several tenants, it asks for one first. */
import type { AdminAccess } from '../../views/records/admin-access.ts';
import { MessageDialog, TenantChoice } from '../../views/records/forms.tsx';
import { PlaceHoldDialog } from '../../views/records/hold-dialogs.tsx';
import type { Hold } from '../../views/records/hold-requests.ts';
import { DeleteDialog } from './delete-dialog.tsx';

export type RecordAction = 'hold' | 'delete';

interface ActionDialogProps {
  readonly action: RecordAction;
  readonly access: Extract<AdminAccess, { kind: 'allowed' | 'choose-tenant' }>;
  readonly traceId: string;
  readonly spanCount: number;
  readonly holds: readonly Hold[];
  readonly onHoldsChange: () => void;
  readonly close: () => void;
}

export function ActionDialog({ action, access, traceId, spanCount, holds, onHoldsChange, close }: ActionDialogProps) {
  if (access.kind === 'choose-tenant')
    return (
      <MessageDialog title="Choose a tenant" close={close}>
        <TenantChoice tenants={access.tenants} />
      </MessageDialog>
    );
  return action === 'hold' ? (
    <PlaceHoldDialog tenant={access.tenant} traceId={traceId} onChange={onHoldsChange} close={close} />
  ) : (
    <DeleteDialog tenant={access.tenant} traceId={traceId} spanCount={spanCount} holds={holds} close={close} />
  );
}
