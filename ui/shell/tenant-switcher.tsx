/** The tenant menu in the top bar, and the page for a link to a tenant that the user may not read. */
import { useState } from 'preact/hooks';
import {
  anyTenant,
  defaultTenant,
  formatTenantHeader,
  invalidTenantNameMessage,
  isTenantName,
} from '../../src/common/tenants.ts';
import { EmptyState } from '../shared/layout.tsx';
import { Menu, MenuItem } from '../shared/menu.tsx';
import { getLinkedTenant, switchTenant, tenantList } from '../tenant.ts';

/** The menu shows a filter box when it lists more tenants than this. */
const maxUnfilteredTenants = 10;

export function TenantSwitcher() {
  const [typedText, setTypedText] = useState('');
  if (tenantList.value === null) return null;
  const { tenants, canSelectAny, selected } = tenantList.value;
  if (!canSelectAny && tenants.length < 2) return null;
  // Without a selection, a user with several tenants reads all of them.
  const canReadAll = selected.length > 1 || selected[0] === anyTenant;
  const currentTenant = getLinkedTenant() ?? (canReadAll ? null : formatTenantHeader(selected));
  const typedName = typedText.trim();
  const names = [...new Set(canSelectAny ? [defaultTenant, ...tenants, currentTenant ?? defaultTenant] : tenants)];
  const matches = names.filter((name) => name.toLowerCase().includes(typedName.toLowerCase()));
  const isInvalid = canSelectAny && typedName !== '' && !typedName.split('|').every(isTenantName);
  const submit = (event: Event): void => {
    event.preventDefault();
    const target = canSelectAny || names.includes(typedName) ? typedName : matches[0];
    if (typedName !== '' && !isInvalid && target !== undefined) switchTenant(target);
  };
  const renderItem = (tenant: string | null) => (
    <MenuItem key={tenant} onSelect={() => switchTenant(tenant)}>
      {tenant ?? 'All tenants'}
      {tenant === currentTenant ? (
        <span role="img" aria-label="(selected)">
          ✓
        </span>
      ) : null}
    </MenuItem>
  );
  return (
    <div class="tenant-switcher" role="group" aria-label="Tenant" title={currentTenant ?? undefined}>
      <Menu label={currentTenant === null ? 'All tenants' : `Tenant: ${currentTenant}`}>
        {canSelectAny || names.length > maxUnfilteredTenants ? (
          <form onSubmit={submit}>
            <input
              value={typedText}
              aria-label="Tenant name"
              aria-invalid={isInvalid}
              placeholder={canSelectAny ? 'Type a name and press Enter' : 'Filter tenants'}
              autocapitalize="off"
              spellcheck={false}
              onInput={({ currentTarget }) => setTypedText(currentTarget.value)}
            />
            {isInvalid ? <small class="warn">A name {invalidTenantNameMessage}.</small> : null}
          </form>
        ) : null}
        {canReadAll && typedName === '' ? renderItem(null) : null}
        {matches.map(renderItem)}
      </Menu>
    </div>
  );
}

/** Replaces the view, whose requests would all be rejected. */
export const UnavailableTenant = ({ tenant }: { readonly tenant: string }) => (
  <EmptyState title="No access to this tenant">
    <p>
      This link is for the tenant <b>{tenant}</b>. Ask your administrator for access.
    </p>
    <button onClick={() => switchTenant(null)}>Continue without this tenant</button>
  </EmptyState>
);
