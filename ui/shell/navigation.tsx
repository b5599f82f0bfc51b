/** The links in the top bar. On a phone, they do not all fit, so the secondary ones move into a menu. */
import { useEffect, useState } from 'preact/hooks';
import { navigate } from '../router.ts';
import type { UiRoute } from '../routes.ts';
import { Menu, MenuItem } from '../shared/menu.tsx';
import { alertsBadge } from './alerts-badge.ts';
import { buildRouteLink } from './carried-period.ts';

const phoneMediaQuery = '(max-width: 600px)';

function useIsPhone(): boolean {
  const [isPhone, setIsPhone] = useState(() => matchMedia(phoneMediaQuery).matches);
  useEffect(() => {
    const controller = new AbortController();
    matchMedia(phoneMediaQuery).addEventListener('change', ({ matches }) => setIsPhone(matches), controller);
    return () => controller.abort();
  }, []);
  return isPhone;
}

interface NavigationProps {
  readonly routes: readonly UiRoute[];
  readonly isCurrent: (route: UiRoute) => boolean;
}

export function Navigation({ routes, isCurrent }: NavigationProps) {
  const menuRoutes = useIsPhone() ? routes.filter(({ isSecondary }) => isSecondary === true) : [];
  return (
    <nav aria-label="Main">
      {routes
        .filter((route) => !menuRoutes.includes(route))
        .map((route) => (
          <a
            key={route.path}
            href={buildRouteLink(route)}
            title={`Shortcut: ${route.shortcut}`}
            {...(isCurrent(route) ? { 'aria-current': 'page' } : {})}
          >
            {route.navLabel}
            {route.path === '/ui/alerts' ? alertsBadge.value : null}
          </a>
        ))}
      {menuRoutes.length === 0 ? null : (
        <div aria-current={menuRoutes.some(isCurrent) || undefined}>
          <Menu label="More">
            {menuRoutes.map((route) => (
              <MenuItem key={route.path} onSelect={() => navigate(buildRouteLink(route))}>
                {route.navLabel}
              </MenuItem>
            ))}
          </Menu>
        </div>
      )}
    </nav>
  );
}
