using System.Net;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cluster.Storage;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cluster.Options;

/// <summary>The resolved options of a server process: every port is chosen, every path is absolute.</summary>
internal sealed record ServerOptions
{
    /// <summary>The settings as the user gave them, for those that need no resolving.</summary>
    public ServerSettings Settings { get; init; } = new();

    public required ServerRole Role { get; init; }

    /// <summary>Name of the server. The name stays the same after a restart, and is the first part of the ids of the server's devices.</summary>
    public required string Name { get; init; }

    /// <summary>Name of the cluster. Servers with the same name and the same storage belong together.</summary>
    public required string Cluster { get; init; }

    /// <summary>
    /// Folder with the cluster's records (membership, reminders and grain state), shared by all silos of one machine. Not used with
    /// <see cref="Redis"/>.
    /// </summary>
    public required string Records { get; init; }

    /// <summary>The Redis server with the cluster's records. Null if the records are in the folder <see cref="Records"/>.</summary>
    public RedisSettings? Redis { get; init; }

    /// <summary>The job whose tasks run the cluster's servers. Null for none.</summary>
    public string? Job { get; init; }

    /// <summary>Exchange address of the job's server that opens the records. Null for that server itself, and without a job.</summary>
    public Uri? Leader { get; init; }

    /// <summary>False for a server that a command has started for its own sweep, on its own devices and with its own Python.</summary>
    public bool IsShared => Settings.Run is null;

    public bool IsLeader => Job is not null && Leader is null;

    /// <summary>True if this server uses the folder <see cref="Records"/>.</summary>
    public bool OpensRecords => Redis is null && Leader is null;

    /// <summary>Folder with specs, metrics, checkpoints and pictures, shared by all servers.</summary>
    public required string Results { get; init; }

    /// <summary>The devices of this process, in the order in which --devices names them.</summary>
    public required IReadOnlyList<DeviceSlot> Devices { get; init; }

    /// <summary>Settings of simulated devices. Null if the devices are real.</summary>
    public Simulation? Simulation { get; init; }

    /// <summary>
    /// The reason why this machine's GPUs are not among the devices. Null if the GPUs are among the devices, or if the machine has no GPUs.
    /// </summary>
    public string? UnusedGpus { get; init; }

    /// <summary>Why this server's devices only train steps in Python, and what to do about it. Null if they train the built-in tasks too.</summary>
    public string? WithoutLibtorch { get; init; }

    /// <summary>The address on which the API, the gradient exchange and the silo listen.</summary>
    public required IPAddress Listen { get; init; }

    /// <summary>The address at which other servers reach this server.</summary>
    public required IPAddress Advertise { get; init; }

    public required IPAddress AdminListen { get; init; }

    public required int ApiPort { get; init; }

    public required int ExchangePort { get; init; }

    public required int AdminPort { get; init; }

    public required int SiloPort { get; init; }

    public required int GatewayPort { get; init; }

    /// <summary>Certificates for all ports except the admin port. Null for plaintext.</summary>
    public TlsFiles? Tls { get; init; }

    /// <summary>
    /// The API's access tokens. Null without a token file: only the user who runs the server then has access, or everybody if <c>--insecure</c> is
    /// set.
    /// </summary>
    public TokenFile? Tokens { get; init; }

    /// <summary>The user as which Python runs. Null for the server's own.</summary>
    public ChildUser? PythonUser { get; init; }

    /// <summary>The code, arguments and stored files that this server may run, if it allows code at all.</summary>
    public Trust Trust { get; init; } = Trust.User;

    /// <summary>Trials stop after this step, with a checkpoint. Null to train trials to their last step.</summary>
    public int? StopAfterStep { get; init; }

    /// <summary>Folder of the data sets. Null for the folder into which packages of the operating system install data sets.</summary>
    public string? DataRoot { get; init; }

    /// <summary>Room for all code, weights and images that clients send.</summary>
    public long UploadBytes { get; init; }

    /// <summary>
    /// Folder of the real images' features for evaluations. If some servers have no lasting records folder, they are in the results folder.
    /// </summary>
    public string FeatureNets =>
        Redis is null && Settings.Run is null ? Path.Combine(Records, "feature-nets") : Layout.FeatureNets;

    /// <summary>The API of a job is only for its own user, like that of any <c>divco run</c>.</summary>
    public IPAddress ApiListen => Job is null ? Listen : IPAddress.Loopback;

    public Uri ApiAddress => Job is null ? At(ApiPort) : new($"http://{ApiListen}:{ApiPort}");

    public Uri ExchangeAddress => At(ExchangePort);

    public Uri AdminAddress =>
        new($"http://{new IPEndPoint(AdminListen.Equals(IPAddress.Any) ? Advertise : AdminListen, AdminPort)}");

    /// <summary>True if other machines can connect to the server without TLS, or can call its API without a token.</summary>
    public bool IsInsecure =>
        !IPAddress.IsLoopback(ApiListen) && (Tls is null || (Tokens is null && Role != ServerRole.Silo));

    /// <summary>Time without progress after which a trial with short steps counts as hung.</summary>
    public TimeSpan Patience => TimeSpan.FromMinutes(Settings.StallMinutes);

    public ResultsLayout Layout => new(Results);

    public SweepFolder GetSweepFolder(string sweep) => Layout.GetSweep(sweep);

    /// <summary>Returns the right of a record to write into its sweep's folder. Null without an identity.</summary>
    public SweepClaim? GetClaim(string sweep, string? identity) =>
        identity is null ? null : new SweepClaim(GetSweepFolder(sweep), identity);

    public TrialFolders GetTrialFolders(TrialId trial) => Layout.GetTrial(trial);

    /// <summary>Returns the path of the file that a value of one of the <see cref="UploadFields"/> names.</summary>
    /// <exception cref="TrainingConfigException">The value has no hash. It could be any path.</exception>
    public string LocateUpload(string sweep, string value) =>
        UploadFields.IsUpload(value)
            ? GetSweepFolder(sweep).LocateUpload(UploadFields.GetFileName(value))
            : throw new TrainingConfigException(
                $"the trial names '{Violation.Shorten(value)}'; expected the SHA-256 of a file that divco has stored"
            );

    /// <summary>Returns an error for each step, metric or network of a sweep whose code this server must not run.</summary>
    public IReadOnlyList<Violation> CheckCode(SweepSpec spec) =>
        [
            .. from code in UploadFields.ListCode(spec)
            let refusal = FindCodeRefusal(code.Value)
            where refusal is not null
            select new Violation(code.Field, refusal),
        ];

    /// <summary>Returns why this server must not run the code of a bundle. Null if it may.</summary>
    /// <param name="step">A value of <c>trial.module</c>, or of another field that names code.</param>
    public string? FindCodeRefusal(string step)
    {
        var name = Violation.Shorten(UploadName.Split(step).Name);
        if (Settings.AllowedModules is { } hashes)
        {
            return hashes.Split(',').Contains(UploadFields.HashOf(step))
                ? null
                : $"{name} is Python code, but server {Name} runs only the code of its divco run; train this one with another divco run, or with divco serve --allow-code";
        }

        return Settings.AllowCode
            ? null
            : $"{name} is Python code, which would run with the rights of server {Name}; if its operator trusts all who can submit, start every server with divco serve --allow-code; or train the sweep with divco run";
    }

    private Uri At(int port) => new($"{(Tls is null ? "http" : "https")}://{new IPEndPoint(Advertise, port)}");
}
