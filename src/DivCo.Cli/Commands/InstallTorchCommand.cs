using System.CommandLine;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Output;
using DivCo.Cluster.ChildProcesses;
using DivCo.Cluster.Hardware;
using DivCo.Training.Torch;

namespace DivCo.Cli.Commands;

/// <summary><c>divco install-torch</c>: installs PyTorch 2.10 into a folder that only divco uses.</summary>
internal static class InstallTorchCommand
{
    private const string Pip = "pip";
    private static readonly string[] _channel = ["--override-channels", "--channel", "conda-forge"];

    public static readonly Option<string> Installer = new("--with")
    {
        Description = "pip, or the name or path of conda, mamba or micromamba",
        HelpName = "installer",
        DefaultValueFactory = _ =>
            Environment.GetEnvironmentVariable("MAMBA_EXE") ?? Environment.GetEnvironmentVariable("CONDA_EXE") ?? Pip,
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
                    ? ["python3", "-m", Pip, "install", "--upgrade", "--target", folder, "torch==2.10.0"]
                    : [installer, "create", "-y", "-p", folder, .. _channel, $"libtorch=2.10={build}_mkl_*"];
            terminal.WriteInfo(string.Join(' ', command));
            if (await ForegroundProcess.RunAsync(command[0], command[1..], cancel) != ExitCode.Ok)
            {
                throw new CommandException(
                    ExitCode.Failed,
                    $"{installer} failed; try again, or name another installer with --with"
                );
            }

            // The link comes last, so that divco never uses half of an installation.
            Directory.CreateSymbolicLink(link, Path.GetFileName(folder));
        }

        return await ForegroundProcess.RunAsync(
            ChildProcess.Program,
            ["devices", "--here", "-o", terminal.Json ? "json" : "text"],
            cancel
        );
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
