using System.ComponentModel;
using System.ComponentModel.DataAnnotations;
using DivCo.Engine.Training;

namespace DivCo.Cluster.Options;

/// <summary>
/// All settings of a server with their defaults. Each setting can come from a flag (<c>--api-port</c>) or an environment variable
/// (<c>DIVCO_SERVER_API_PORT</c>). Help and <c>--print-config</c> list the settings in the order of this class.
/// The help leaves out those that aren't browsable: only divco itself and tests use them.
/// </summary>
internal sealed class ServerSettings
{
    public const string DefaultGroup = "default";

    /// <summary>The limit of a host name, and so of a pod's.</summary>
    private const int MaxNameLength = 63;

    private const string NameRule = "must be 1 to 63 characters from a-z, 0-9 and -";
    private const string NamePattern = "[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?";
    private const string GroupSize = NamePattern + "=[0-9]{1,7}";
    private const string PortRange = "must be from 0 to 65535";

    [
        Description("all, silo (trains and coordinates, without the API) or gateway (only the API)"),
        EnumDataType(typeof(ServerRole), ErrorMessage = "must be all, silo or gateway")
    ]
    public ServerRole Role { get; init; }

    [
        Description(
            "Name of this server: 1 to 63 characters from a-z, 0-9 and -; must stay the same after a restart (default: the host name)"
        ),
        Required(ErrorMessage = NameRule),
        RegularExpression(NamePattern, ErrorMessage = NameRule)
    ]
    public string Name { get; init; } = DefaultName();

    [
        Description("Name of the cluster: servers with the same name and storage belong together"),
        Required(ErrorMessage = NameRule),
        RegularExpression(NamePattern, ErrorMessage = NameRule)
    ]
    public string Cluster { get; init; } = "divco";

    [Description(
        "Devices of this server: all (the GPUs, or a CPU thread per core if there are none), cuda:all, cuda:0,2 (PyTorch's numbers), cpu:2, cpu:0 for none, or sim:16 to simulate training"
    )]
    public string Devices { get; init; } = "all";

    [
        Description(
            "Worker group of this server, which sweeps choose with resources.groups; give servers with the same GPUs and packages the same one"
        ),
        Required(ErrorMessage = NameRule),
        RegularExpression(NamePattern, ErrorMessage = NameRule)
    ]
    public string Group { get; init; } = DefaultGroup;

    [
        Description(
            "Machine of this server in lists and metrics, for a container with another host name (default: the host name)"
        ),
        RegularExpression("[A-Za-z0-9._-]{1,253}", ErrorMessage = "must be a host name")
    ]
    [Browsable(false)]
    public string? Node { get; init; }

    [
        Description(
            "Most devices that an autoscaler can give each group, such as a100=16,l4=8; for the servers that coordinate (default: the present devices)"
        ),
        RegularExpression(
            $"{GroupSize}(,{GroupSize})*",
            ErrorMessage = "must be groups with their numbers of devices, such as a100=16,l4=8"
        )
    ]
    public string? GroupSizes { get; init; }

    [Description(
        "Train only users' own modules: load no libtorch, and leave the GPUs to their PyTorch (default: only if there is no libtorch)"
    )]
    public bool PythonOnly { get; init; }

    [Description("Duration of a step on simulated devices (default: 1ms)")]
    [Browsable(false)]
    public string? SimStep { get; init; }

    [Description("Folder for specs, metrics, checkpoints and pictures, shared by all servers")]
    public string Results { get; init; } = "results";

    [Description("Folder of the data sets (default: the one into which the system's packages install data sets)")]
    public string? Datasets { get; init; }

    [
        Description("Room in --results for all images, code and weights that clients send, in GB"),
        Range(0.0, 100_000, ErrorMessage = "must be from 0 to 100000")
    ]
    public double UploadGigabytes { get; init; } = 100;

    [Description("Folder of the records, shared by all servers of one machine (default: .divco/records in --results)")]
    public string? Records { get; init; }

    [
        Description("Redis for the records of several machines: host:port, optionally with options such as ,ssl=true"),
        PasswordPropertyText(true)
    ]
    public string? Redis { get; init; }

    [Description("User name for Redis")]
    public string? RedisUser { get; init; }

    [Description("File with the password for Redis")]
    public string? RedisPasswordFile { get; init; }

    [Description("CA certificate (PEM) that verifies Redis; enables TLS")]
    public string? RedisCa { get; init; }

    [Description("IP address to listen on; any but loopback requires --tls and --tokens, or --insecure")]
    public string Listen { get; init; } = "127.0.0.1";

    [Description("IP address at which other servers reach this one (default: that of --listen)")]
    public string? Advertise { get; init; }

    [Description("IP address of the admin port (health and metrics), which uses plain HTTP")]
    public string AdminListen { get; init; } = "127.0.0.1";

    [
        Description(Board.AllowedHosts.Help),
        RegularExpression(Board.AllowedHosts.Pattern, ErrorMessage = Board.AllowedHosts.Rule)
    ]
    public string? AllowedHosts { get; init; }

    [
        Description("Port of the gRPC API and the pages; 0: any free one"),
        Range(0, ushort.MaxValue, ErrorMessage = PortRange)
    ]
    public int ApiPort { get; init; } = 7400;

    [Description("Gradient exchange port; 0: any free one"), Range(0, ushort.MaxValue, ErrorMessage = PortRange)]
    public int ExchangePort { get; init; } = 7401;

    [Description("Health and metrics port; 0: any free one"), Range(0, ushort.MaxValue, ErrorMessage = PortRange)]
    public int AdminPort { get; init; } = 7402;

    [Description("Port for other servers; 0: any free one"), Range(0, ushort.MaxValue, ErrorMessage = PortRange)]
    public int SiloPort { get; init; } = 7403;

    [Description("Orleans client port; 0: any free one"), Range(0, ushort.MaxValue, ErrorMessage = PortRange)]
    public int GatewayPort { get; init; } = 7404;

    [Description(
        "Folder with ca.crt, silo.crt, silo.key, api.crt and api.key, as created by 'divco certs'; enables TLS on all ports but the admin port"
    )]
    public string? Tls { get; init; }

    [Description(
        "Token file of the API, as created by 'divco token'; without one, on loopback, only the user who runs the server has access"
    )]
    public string? Tokens { get; init; }

    [Description("Allow plaintext and no tokens beyond loopback: anyone who reaches the server can control it")]
    public bool Insecure { get; init; }

    [Description(
        "Train users' own modules: whoever may submit a sweep can then run any code, with the rights of --python-user or else of this server"
    )]
    public bool AllowCode { get; init; }

    [Description(
        "How far users' modules may exchange gradients with NCCL or gloo: off, machine or network; they have no TLS, so with network, anyone on it can read and change the gradients"
    )]
    [EnumDataType(typeof(RouteReach), ErrorMessage = "must be off, machine or network")]
    public RouteReach DirectRoute { get; init; } = RouteReach.Machine;

    [Description(
        "Python that runs users' modules, with PyTorch and their libraries (default: DIVCO_PYTHON, or else python3)"
    )]
    public string? Python { get; init; }

    [Description(
        "Run Python as this user, who can't read the server's keys and tokens; needs root, or CAP_SETUID, CAP_SETGID and CAP_KILL"
    )]
    public string? PythonUser { get; init; }

    [
        Description(
            "Room in TMPDIR for the scratch folders of all trials, in GB; beyond it, the trial with the largest one fails (default: the whole disk)"
        ),
        Range(0.001, 1_000_000, ErrorMessage = "must be from 0.001 to 1000000")
    ]
    public double? ScratchGigabytes { get; init; }

    [
        Description("Train only the modules with these SHA-256 hashes, separated by commas; used by 'divco run'"),
        RegularExpression("[0-9a-f]{64}(,[0-9a-f]{64})*", ErrorMessage = "must be SHA-256 hashes, separated by commas")
    ]
    [Browsable(false)]
    public string? AllowedModules { get; init; }

    [Description(
        "Serve Prometheus metrics at /metrics of the admin port; to export over OTLP, set OTEL_EXPORTER_OTLP_ENDPOINT"
    )]
    public bool Metrics { get; init; }

    [Description("Folder of the 'divco run' that this server belongs to; the server only changes that run's sweep")]
    [Browsable(false)]
    public string? Run { get; init; }

    [Description("JSON file to write when the server is ready, with its pid and addresses")]
    [Browsable(false)]
    public string? ReadyFile { get; init; }

    [
        Description("Stop when this process has ended"),
        Range(1, int.MaxValue, ErrorMessage = "must be the id of a process")
    ]
    [Browsable(false)]
    public int? ParentPid { get; init; }

    [
        Description(
            "Stop this server when no trial has used its devices for this many minutes; for servers that an autoscaler starts"
        ),
        Range(0.01, 10080, ErrorMessage = "must be from 0.01 to 10080 minutes")
    ]
    public double? IdleMinutes { get; init; }

    [
        Description(
            "Minutes without progress after which a trial with short steps counts as hung; also scales the pauses of faulty GPUs"
        ),
        Range(0.1, 10080, ErrorMessage = "must be from 0.1 to 10080 minutes")
    ]
    public double StallMinutes { get; init; } = 5;

    [
        Description("Minutes of training after which a trial saves a checkpoint that only serves recovery"),
        Range(0.0001, 10080, ErrorMessage = "must be from 0.0001 to 10080 minutes")
    ]
    public double RecoveryMinutes { get; init; } = TrainingRun.UsualRecoveryMinutes;

    [
        Description("Stop trials after this step, with a checkpoint; used by 'divco verify'"),
        Range(1, int.MaxValue, ErrorMessage = "must be a step, from 1 on")
    ]
    [Browsable(false)]
    public int? StopAfterStep { get; init; }

    [Description("Slurm job that this server belongs to; puts the API on loopback, without TLS; used by 'divco run'")]
    [Browsable(false)]
    public string? Job { get; init; }

    [Description("Exchange address of the server that opens the records of --job (default: this server opens them)")]
    [Browsable(false)]
    public string? Leader { get; init; }

    private static string DefaultName()
    {
        var host = Environment.MachineName.ToLowerInvariant().Take(MaxNameLength);
        var name = string.Concat(host.Select(letter => char.IsAsciiLetterOrDigit(letter) ? letter : '-')).Trim('-');
        return name == "" ? "silo" : name;
    }
}
