/** The Records view, in which an administrator deletes traces, follows their purge, and manages legal holds. */
import './records.css';
import { pluralize } from '../../format.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { EmptyState, PageHeader } from '../../shared/layout.tsx';
import { ManualLink } from '../../shared/manual-link.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { type AdminAccess, useAdminAccess } from './admin-access.ts';
import { DeletionForm } from './deletion-form.tsx';
import { DeletionList, isAwaitingPurge } from './deletion-list.tsx';
import { fetchDeletions } from './deletion-requests.ts';
import { TenantChoice } from './forms.tsx';
import { HoldList } from './hold-list.tsx';
import { fetchHolds, type Hold } from './hold-requests.ts';

const pollIntervalMs = 10_000;
const noHolds: readonly Hold[] = [];

export function RecordsView() {
  const access = useAdminAccess();
  if (access.kind === 'allowed') return <TenantRecords key={access.tenant} tenant={access.tenant} />;
  return (
    <div class="page">
      <PageHeader title="Records" />
      <MissingAccess access={access} />
    </div>
  );
}

function MissingAccess({ access }: { readonly access: Exclude<AdminAccess, { kind: 'allowed' }> }) {
  if (access.kind === 'unknown') return access.error === null ? null : <ErrorMessage error={access.error} />;
  if (access.kind === 'choose-tenant')
    return (
      <EmptyState title="Choose a tenant">
        <TenantChoice tenants={access.tenants} />
      </EmptyState>
    );
  return (
    <EmptyState title="Only administrators can manage records">
      <p>
        <ManualLink page="deletion">Deletions</ManualLink> and <ManualLink page="holds">legal holds</ManualLink> require
        the <code>admin</code> role, and access to all services.
      </p>
    </EmptyState>
  );
}

function TenantRecords({ tenant }: { readonly tenant: string }) {
  const deletions = useRequest(tenant, (signal) => fetchDeletions(tenant, signal), {
    pollIntervalMs,
    isIncomplete: ({ items }) => items.some(isAwaitingPurge),
  });
  const holds = useRequest(tenant, (signal) => fetchHolds(tenant, signal), { pollIntervalMs });
  const pendingCount = deletions.value?.items.filter(isAwaitingPurge).length ?? 0;
  const refresh = (): void => {
    deletions.retry();
    holds.retry();
  };
  return (
    <div class="page records">
      <PageHeader
        title={pendingCount === 0 ? 'Records' : `Records: ${pluralize(pendingCount, 'deletion')} not yet purged`}
      />
      <DeletionForm tenant={tenant} holds={holds.value?.items ?? noHolds} onChange={refresh} />
      <DeletionList request={deletions} />
      <HoldList tenant={tenant} request={holds} />
    </div>
  );
}
