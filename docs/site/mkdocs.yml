# Settings of the generator, Zensical. build.py adds the navigation from nav.yml.
site_name: Tidemill
docs_dir: pages
site_dir: html
theme:
  font: false # the default fonts come from another host
  icon:
    logo: lucide/waves
  features: [navigation.tabs, navigation.sections, navigation.footer, navigation.top, content.code.copy, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}
extra_css: [style.css]
extra:
  # repo_url would make each reader's browser call GitHub's API.
  social:
    - {icon: fontawesome/brands/github, name: Source code, link: "https://github.com/tidemill/tidemill"}
markdown_extensions:
  - toc:
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # the anchors that GitHub makes
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences: [{name: mermaid, class: mermaid}]
plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          options:
            allow_inspection: false # read the source without importing it, so that no framework is needed
            filters: ["!^_"]
            members_order: alphabetical
            inherited_members: true
            show_if_no_docstring: true
            show_source: false
            show_signature_annotations: true
            separate_signature: true
            line_length: 80
            merge_init_into_class: true
