# docs/site/build builds the site with these settings. The navigation comes from docs/README.md.
site_name: DivCo.Cluster
site_dir: artifacts/site
use_directory_urls: false
hooks: [docs/site/pages.py, docs/site/commands.py, docs/site/fields.py]
extra_css: [docs/site/style.css]
watch: [README.md, src/python/divco]

# The build fails on any warning.
validation:
  absolute_links: warn
  anchors: warn
  unrecognized_links: warn

theme:
  name: material
  font: false # the site loads nothing from other hosts
  features: [content.code.copy, navigation.footer, navigation.sections, navigation.tabs, search.highlight, toc.follow]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: material/weather-sunny, name: Switch to light mode}

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 4
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # GitHub's anchors

plugins:
  - search:
      separator: '[\s\-,:;=.()\[\]{}"/]+' # so that ema_decay finds optimizer.ema_decay
  - mkdocstrings:
      handlers:
        python:
          paths: [src/python]
          options:
            allow_inspection: false # reads the sources, and so needs no PyTorch
            docstring_options: {warn_missing_types: false, warn_unknown_params: false} # one entry may name several
            docstring_section_style: list
            filters: ["!^_", "!^forward$"]
            heading_level: 3
            members_order: source
            merge_init_into_class: true
            separate_signature: true
            show_root_heading: true
            show_root_members_full_path: true
            show_source: false
