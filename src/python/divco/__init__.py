"""Python client of DivCo.Cluster: submits sweeps, waits for them, and returns trials as data frames and pictures for notebooks.

    import divco

    sweep = divco.Client().submit("sweep.yaml")
    sweep.wait()
    sweep.trials().plot.scatter("params.tau", "value")
    sweep.history(0)["loss_g"].plot()
    sweep.picture(0)
"""
import importlib

__all__ = ["Checkpoint", "Client", "Picture", "Sweep", "write_pack"]


def __getattr__(name):
    """Imports the client on first use, so that the modules for PyTorch and packs work without gRPC and the generated code."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    module = "packs" if name == "write_pack" else "client"
    return getattr(importlib.import_module(f"{__name__}.{module}"), name)
