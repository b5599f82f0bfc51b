/** Shown when the node that served this page is unreachable. Links to the same page on other nodes. */
import { currentLocation } from '../../router.ts';
import type { ClusterInfo } from '../../cluster-status.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { getPeerLinks, PeerLinks } from '../../shared/peer-links.tsx';

export function NodeDownBanner({ status }: { readonly status: ClusterInfo }) {
  const links = getPeerLinks(status, currentLocation.value);
  const [firstLink] = links;
  useShortcuts(firstLink === undefined ? {} : { open: () => location.assign(firstLink.url) });
  return (
    <p class="notice warn" role="alert">
      {status.id} is not responding.{' '}
      {firstLink === undefined ? (
        'No other node is known: restart it.'
      ) : (
        <>
          Continue on <PeerLinks links={links} /> <kbd>Enter</kbd>
        </>
      )}
    </p>
  );
}
