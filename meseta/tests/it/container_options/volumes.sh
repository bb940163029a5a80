mkdir site
echo page >site/index
job first '
    test -L /bin/sh
    echo row >/bin/row
    test "$(cat /site/index /one /part/index | xargs)" = "page page page"
    if touch /site/new; then exit 1; fi
    touch /site/cache/new /one
    echo edited >/part/index' <<END
volumes = [
    { path = '/bin', name = 'programs' },
    { path = '/site', local = 'site', read_only = true },
    { path = '/site/cache', scratch = true },
    { path = '/one', local = 'site/index', scratch = true },
    { path = '/part', local = 'site', name = 'data', subpath = 'a/b' },
]
END
job second 'test "$(cat /other/row /data/a/b/index | xargs)" = "row edited"' <<END
volumes = [{ path = '/other', name = 'programs', read_only = true }, { path = '/data', name = 'data', local = 'site' }]
END
meseta volume list shop | grep 'shop/data.*unlimited'
meseta volume export shop/programs programs.tar
meseta volume import --replace shop/data programs.tar
