/** Links to the current page on other nodes, offered when this node is unreachable. */
import { type UiLocation, formatUrl } from '../router.ts';
import type { ClusterInfo } from '../cluster-status.ts';

export interface PeerPageLink {
  readonly node: string;
  readonly url: string;
}

/** Returns a link for each peer that was connected when this node last responded. */
export const getPeerLinks = (
  { id: selfId, members }: Pick<ClusterInfo, 'id' | 'members'>,
  target: UiLocation,
): PeerPageLink[] =>
  members.flatMap(({ id, http, connected }) =>
    id === selfId || http === null || !connected ? [] : [{ node: id, url: http + formatUrl(target) }],
  );

/** Renders `n2 or n3`. */
export const PeerLinks = ({ links }: { readonly links: readonly PeerPageLink[] }) => (
  <>
    {links.map(({ node, url }, index) => (
      <span key={node}>
        {index === 0 ? '' : ' or '}
        <a href={url}>{node}</a>
      </span>
    ))}
  </>
);
