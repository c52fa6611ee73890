name: Bug report
description: Something fails, hangs or gives a wrong result
body:
  - type: textarea
    attributes:
      label: What happened
      description: Your command or Python call, the sweep file, what divco printed, and what you expected.
    validations:
      required: true
  - type: textarea
    attributes:
      label: Your machine
      description: The output of `divco --version; divco devices --here`, on a machine that trains.
      render: text
    validations:
      required: true
