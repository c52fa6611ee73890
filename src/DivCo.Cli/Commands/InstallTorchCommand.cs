using System.CommandLine;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Output;
using DivCo.Platform;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary><c>divco install-torch</c>: installs PyTorch 2.10 into a folder that only divco uses.</summary>
internal static class InstallTorchCommand
{
    private const string Pip = "pip";
    private const string SupportedGpus =
        "its builds for CUDA support NVIDIA's GPUs from Turing (T4, RTX 20) to Blackwell (B200, RTX 50), with driver 525 or newer";

    // divco only loads the wheel's C++ libraries. So it may be one for another Python than the user's, for which 2.10 may have none.
    private static readonly string[] _wheel = ["--python-version", "3.13", "--only-binary=:all:", "torch==2.10.0"];
    private static readonly string[] _channel = ["--override-channels", "--channel", "conda-forge"];
    private static readonly string[] _condas = ["micromamba", "mamba", "conda"];

    public static readonly Option<string> Installer = new("--with")
    {
        Description = "pip, or the name or path of conda, mamba or micromamba",
        HelpName = "installer",
        DefaultValueFactory = _ => FindActiveConda() ?? Pip,
    };

    public static readonly Option<bool> ForGpus = new("--cuda")
    {
        Description = "Install the build for GPUs even if this machine has none, such as a login node",
    };

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var link = TorchInstallation.PrivateFolder;
        var installer = arguments.GetValue(Installer)!;
        var parent = Path.GetDirectoryName(link)!;
        if (Path.Exists(link))
        {
            terminal.WriteInfo($"PyTorch is already installed; to install it again, first delete {parent}");
        }
        else
        {
            var folder = Path.Combine(parent, installer == Pip ? Pip : "conda");
            var build = installer == Pip ? null : ChooseCondaBuild(arguments.GetValue(ForGpus), terminal);
            string[] command =
                installer == Pip
                    ? ["python3", "-m", Pip, "install", "--upgrade", "--target", folder, .. _wheel]
                    : [installer, "create", "-y", "-p", folder, .. _channel, $"libtorch=2.10={build}_mkl_*"];
            terminal.WriteInfo($"installing PyTorch 2.10; {SupportedGpus}");
            terminal.WriteInfo(string.Join(' ', command));
            Environment.SetEnvironmentVariable(Programs.SafePathVariable, "1");
            if (await ForegroundProcess.RunAsync(command[0], command[1..], cancel) != ExitCode.Ok)
            {
                throw new CommandException(
                    ExitCode.Failed,
                    $"{installer} failed; try again, or name another installer, as in --with {(installer == Pip ? FindCondaOnPath() ?? "conda" : Pip)}"
                );
            }

            // The link comes last, so that divco never uses half of an installation.
            Directory.CreateSymbolicLink(link, Path.GetFileName(folder));
            terminal.WriteInfo("divco finds this PyTorch by itself, so don't activate its environment");
        }

        return await ForegroundProcess.RunAsync(
            ChildProcess.Program,
            ["devices", "--here", "-o", terminal.Json ? "json" : "text"],
            cancel
        );
    }

    /// <summary>Returns the program that manages the shell's conda environment. Null without one. Some hooks only export the prefix.</summary>
    private static string? FindActiveConda() =>
        ReadVariable("MAMBA_EXE")
        ?? ReadVariable("CONDA_EXE")
        ?? (ReadVariable("CONDA_PREFIX") is null ? null : FindCondaOnPath());

    private static string? ReadVariable(string name) =>
        Environment.GetEnvironmentVariable(name) is { Length: > 0 } value ? value : null;

    private static string? FindCondaOnPath()
    {
        var folders = (Environment.GetEnvironmentVariable("PATH") ?? "").Split(Path.PathSeparator);
        return _condas.FirstOrDefault(name => folders.Any(folder => File.Exists(Path.Combine(folder, name))));
    }

    private static string ChooseCondaBuild(bool isForGpus, Terminal terminal)
    {
        const string Override = "CONDA_OVERRIDE_CUDA";
        if (GpuDriver.Read().Gpus.Count > 0)
        {
            return "cuda*";
        }

        if (isForGpus)
        {
            // Without a driver, conda refuses all builds for CUDA.
            Environment.SetEnvironmentVariable(Override, Environment.GetEnvironmentVariable(Override) ?? "12.9");
            return "cuda*";
        }

        terminal.WriteInfo(
            $"this machine has no GPU, so it gets the build for CPUs; if jobs will train on GPUs, add {ForGpus.Name}"
        );
        return "cpu";
    }
}
