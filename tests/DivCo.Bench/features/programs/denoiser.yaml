apiVersion: divco/v1
kind: Sweep
metadata: {name: denoiser}
spec:
  parameters:
    arguments.lr: {values: [0.001, 0.01]}
  trial: {module: "denoiser.py:main", epochs: 10}
