/** The route table. Routes with a `navLabel` appear in the top bar. */
import type { ReadonlySignal } from '@preact/signals';
import type { ComponentType } from 'preact';
import type { ViewProps } from './router.ts';
import { hasAgents } from './agent-detection.ts';
import { lazy } from './shared/lazy.tsx';
import type { PeriodRoute } from './shell/carried-period.ts';
import { TracesRoute } from './views/traces/traces-route.tsx';

export interface UiRoute extends PeriodRoute {
  /** The document title. */
  readonly title: string;
  readonly navLabel?: string;
  /** The digit that opens the route. It is independent of the position, so that a new page does not change it. */
  readonly shortcut?: string;
  /** Whether the link moves into a menu on a phone. */
  readonly isSecondary?: boolean;
  /** Whether the top bar shows the route. Defaults to always. */
  readonly isVisible?: ReadonlySignal<boolean>;
  readonly view: ComponentType<ViewProps>;
}

const ServiceView = lazy(async () => (await import('./views/services/service.tsx')).ServiceView);

export const uiRoutes: readonly UiRoute[] = [
  { path: '/ui/', title: 'Traces', navLabel: 'Traces', shortcut: '1', period: 'search', view: TracesRoute },
  {
    path: '/ui/explore',
    title: 'Explore',
    navLabel: 'Explore',
    shortcut: '7',
    period: 'statistics',
    view: lazy(async () => (await import('./views/explore/explore.tsx')).ExploreView),
  },
  {
    path: '/ui/services',
    title: 'Services',
    navLabel: 'Services',
    shortcut: '2',
    period: 'statistics',
    view: lazy(async () => (await import('./views/services/services.tsx')).ServicesView),
  },
  { path: '/ui/services/:name', title: 'Service', period: 'statistics', view: ServiceView },
  // Takes the name from the query string (see `canBePathSegment`).
  { path: '/ui/service', title: 'Service', period: 'statistics', view: ServiceView },
  {
    path: '/ui/groups',
    title: 'Explore',
    view: lazy(async () => (await import('./views/explore/explore.tsx')).GroupsRedirect),
  },
  {
    path: '/ui/exceptions',
    title: 'Exceptions',
    period: 'statistics',
    view: lazy(async () => (await import('./views/exceptions/exceptions.tsx')).ExceptionsView),
  },
  {
    path: '/ui/map',
    title: 'Service map',
    navLabel: 'Map',
    shortcut: '3',
    period: 'statistics',
    view: lazy(async () => (await import('./views/map/map.tsx')).MapView),
  },
  {
    path: '/ui/tail',
    title: 'Live tail',
    navLabel: 'Tail',
    shortcut: '4',
    isSecondary: true,
    view: lazy(async () => (await import('./views/tail/tail.tsx')).TailView),
  },
  {
    path: '/ui/alerts',
    title: 'Alerts',
    navLabel: 'Alerts',
    shortcut: '8',
    view: lazy(async () => (await import('./views/alerts/alerts.tsx')).AlertsView),
  },
  {
    path: '/ui/records',
    title: 'Records',
    navLabel: 'Records',
    shortcut: '9',
    isSecondary: true,
    view: lazy(async () => (await import('./views/records/records.tsx')).RecordsView),
  },
  {
    path: '/ui/cluster',
    title: 'Cluster',
    navLabel: 'Cluster',
    shortcut: '5',
    isSecondary: true,
    view: lazy(async () => (await import('./views/cluster/cluster.tsx')).ClusterView),
  },
  {
    path: '/ui/agents',
    title: 'AI agents',
    navLabel: 'AI agents',
    shortcut: '6',
    isSecondary: true,
    period: 'statistics',
    isVisible: hasAgents,
    view: lazy(async () => (await import('./views/usage/agents.tsx')).AgentsView),
  },
  {
    path: '/ui/trace/:id',
    title: 'Trace',
    view: lazy(async () => (await import('./trace/trace-view.tsx')).TraceView),
  },
  {
    path: '/ui/story',
    title: 'Story',
    view: lazy(async () => (await import('./views/story/story.tsx')).StoryView),
  },
  {
    path: '/ui/send',
    title: 'Send traces',
    view: lazy(async () => (await import('./views/send/send.tsx')).SendView),
  },
  {
    path: '/ui/compare/:a/:b',
    title: 'Compare',
    view: lazy(async () => (await import('./views/compare/compare.tsx')).CompareView),
  },
];
