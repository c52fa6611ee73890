"""The steps that the benchmark trains, and those that it measures. Audits come before steps 1, 2, 4, 8 and so on."""

MODELS = {"dcgan": "DCGAN", "gpt": "GPT", "lightning": "GPT in Lightning"}
REPORT_EVERY = 10

# The steps of a timeline have no audit or checkpoint. Each window of them has two reports.
TIMELINE = range(129, 249)
WINDOW_STEPS = 20
GPU_STEPS = 252

CHECKPOINT_STEP = 6
PAUSES = {"a checkpoint": range(5, 7), "an audit two steps later": range(7, 9)}
LARGE_STEPS = 11
