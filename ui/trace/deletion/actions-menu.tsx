/** The Actions menu of a trace, with what an administrator sees in addition: its legal holds, its proof and its deletion. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { extractTraceId } from '../../../src/otlp/trace-id.ts';
import { lazy } from '../../shared/lazy.tsx';
import { Menu, MenuItem } from '../../shared/menu.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { type AdminAccess, useAdminAccess } from '../../views/records/admin-access.ts';
import type { Hold } from '../../views/records/hold-requests.ts';
import type { RecordAction } from './action-dialog.tsx';

const HoldMarker = lazy(async () => (await import('./hold-marker.tsx')).HoldMarker);
const ActionDialog = lazy(async () => (await import('./action-dialog.tsx')).ActionDialog);

interface ActionsMenuProps {
  readonly traceId: string;
  /** Null until the whole trace has loaded. */
  readonly spanCount: number | null;
  /** The items that every user has. */
  readonly children: ComponentChildren;
}

export function ActionsMenu({ traceId: idText, spanCount, children }: ActionsMenuProps) {
  // A link can spell the ID in any form that the node accepts.
  const traceId = extractTraceId(idText) ?? idText;
  const access = useAdminAccess();
  const tenants = listAdministeredTenants(access);
  const holdsRequest = useRequest(
    tenants.length === 0 ? null : `${traceId} ${tenants.join('|')}`,
    (signal) => fetchTraceHolds(traceId, tenants, signal),
    { isIncomplete: ({ isComplete }) => !isComplete },
  );
  const holds = holdsRequest.value?.holds ?? [];
  const [action, setAction] = useState<RecordAction | null>(null);
  const canAct = spanCount !== null && (access.kind === 'allowed' || access.kind === 'choose-tenant');
  return (
    <>
      {holds.length === 0 ? null : <HoldMarker traceId={traceId} holds={holds} />}
      <Menu label="Actions">
        {children}
        {canAct ? (
          <>
            <hr />
            <MenuItem onSelect={() => setAction('hold')}>Place legal hold…</MenuItem>
            <MenuItem isDestructive onSelect={() => setAction('delete')}>
              Delete trace…
            </MenuItem>
          </>
        ) : null}
      </Menu>
      {canAct && action !== null ? (
        <ActionDialog
          action={action}
          access={access}
          traceId={traceId}
          spanCount={spanCount}
          holds={holds}
          onHoldsChange={holdsRequest.retry}
          close={() => setAction(null)}
        />
      ) : null}
    </>
  );
}

const listAdministeredTenants = (access: AdminAccess): readonly string[] =>
  access.kind === 'allowed' ? [access.tenant] : access.kind === 'choose-tenant' ? access.tenants : [];

async function fetchTraceHolds(
  traceId: string,
  tenants: readonly string[],
  signal: AbortSignal,
): Promise<{ readonly holds: readonly Hold[]; readonly isComplete: boolean }> {
  const { fetchHolds } = await import('../../views/records/hold-requests.ts');
  const listings = await Promise.all(tenants.map((tenant) => fetchHolds(tenant, signal).catch(() => null)));
  return {
    holds: listings.flatMap((listing) => listing?.items ?? []).filter((hold) => hold.traceId === traceId),
    isComplete: listings.every((listing) => listing?.warning === null),
  };
}
