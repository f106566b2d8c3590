# The documentation site: `cargo xtask site`. Its navigation is docs/README.md, which hooks.py reads.
site_name: Chronik
site_url: !ENV [SITE_URL, ""]
docs_dir: ../../docs
strict: true
hooks: [hooks.py]
# `repo_url` is not set, and `font` is off, because the theme would ask other hosts for them.
extra:
  source_url: !ENV [SOURCE_URL, ""]
theme:
  name: material
  font: false
  features: [content.code.copy, navigation.footer, navigation.sections, navigation.tabs, search.highlight, toc.integrate]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: black}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: black}
plugins:
  # Splitting at dots finds a setting by any part of its name.
  - search: {separator: '[\s\-.=,:()"]+'}
markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      # The anchors that GitHub makes, which are those that `cargo xtask tidy` checks.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
