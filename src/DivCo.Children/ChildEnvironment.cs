using System.Diagnostics;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Children;

/// <summary>The Python that runs users' steps, and the environment variables that it gets.</summary>
public static class ChildEnvironment
{
    /// <summary>The environment variable that names the Python. By default, it's the first python3 on the PATH.</summary>
    public const string PythonVariable = "DIVCO_PYTHON";

    /// <summary>The starts of the variables that configure this program and its connections. They can hold keys and tokens.</summary>
    private static readonly string[] _secrets = ["ASPNETCORE_", "DIVCO_", "MLFLOW_TRACKING_", "OTEL_", "REDIS"];

    /// <summary>The starts of the variables from which libraries conclude that they are one rank of many.</summary>
    private static readonly string[] _ranks =
    [
        "GROUP_RANK",
        "GROUP_WORLD_SIZE",
        "LOCAL_RANK",
        "LOCAL_WORLD_SIZE",
        "MASTER_ADDR",
        "MASTER_PORT",
        "NODE_RANK",
        "OMPI_COMM_WORLD_",
        "PMI_",
        "PMIX_",
        "RANK",
        "ROLE_NAME",
        "ROLE_RANK",
        "ROLE_WORLD_SIZE",
        "SLURM_LOCALID",
        "SLURM_NODEID",
        "SLURM_NPROCS",
        "SLURM_NTASKS",
        "SLURM_PROCID",
        "TORCHELASTIC_",
        "WORLD_SIZE",
    ];

    /// <summary>Variables of this program that hold no secret, and that a step or a test may need.</summary>
    private static readonly string[] _kept = [KnownDataset.RootVariable, CacheFolder.Variable, "DIVCO_SCENARIO"];

    private static string? _chosenPython;

    /// <summary>Null if children have the user of this process.</summary>
    internal static ChildUser? User { get; private set; }

    public static string Python
    {
        get
        {
            var named = _chosenPython ?? Environment.GetEnvironmentVariable(PythonVariable);
            return string.IsNullOrEmpty(named) ? "python3" : named;
        }
    }

    /// <summary>The folder with this program's copy of the Python package.</summary>
    public static string PackageFolder => Path.Combine(AppContext.BaseDirectory, "python");

    /// <summary>Applies a server's options to all children of this process, so that no caller can forget them. Call it before the first child.</summary>
    /// <param name="python">Null to use <see cref="PythonVariable"/>.</param>
    /// <param name="user">Null for the user of this process.</param>
    public static void Configure(string? python, ChildUser? user)
    {
        _chosenPython = python;
        User = user;
    }

    /// <summary>Returns a command that runs the Python with the variables of a child, but with all GPUs of this process.</summary>
    /// <param name="instructions">See <see cref="ChildHost.Instructions"/>.</param>
    /// <param name="python">Null for <see cref="Python"/>.</param>
    public static ProcessStartInfo CreateCommand(
        IEnumerable<string> arguments,
        string? instructions,
        string? python = null
    )
    {
        var program = Programs.Locate(python ?? Python);
        var start = User?.CreateCommand(program, arguments) ?? new ProcessStartInfo(program, arguments);
        start.RedirectStandardInput = true;
        start.RedirectStandardOutput = true;
        start.RedirectStandardError = true;
        var variables = start.Environment;
        foreach (var name in variables.Keys.Where(IsWithheld).ToList())
        {
            variables.Remove(name);
        }

        var usesAvx512 = CpuInstructions.UsesAvx512(instructions, CpuInstructions.HasAvx512);
        foreach (var (name, value) in KernelVariables.List(usesAvx512))
        {
            variables[name] = value;
        }

        foreach (var (name, value) in AllocatorSettings.FindMissing())
        {
            variables[name] = value;
        }

        variables["PYTHONHASHSEED"] = "0"; // the order of a set
        variables["TORCH_CUDA_EXPANDABLE_SEGMENTS_IPC"] = "0"; // otherwise, NCCL's Unix socket could hand out tensors
        return start;
    }

    internal static bool IsWithheld(string name) =>
        KernelVariables.ChoosesKernels(name)
        || _secrets.Concat(_ranks).Any(start => name.StartsWith(start, StringComparison.Ordinal))
            && !_kept.Contains(name);
}
