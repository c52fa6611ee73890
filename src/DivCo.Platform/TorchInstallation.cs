using System.ComponentModel;
using System.Diagnostics;
using System.Runtime.InteropServices;
using System.Text.RegularExpressions;

namespace DivCo.Platform;

/// <summary>
/// The libtorch of this process. The search order is: the folder in DIVCO_LIBTORCH, the DivCo installation, <see cref="PrivateFolder"/>, the
/// PyTorch of python3. TorchSharp uses whichever libtorch is loaded first, so this class loads the selected one before TorchSharp is used.
/// </summary>
/// <param name="Folder">The folder with libtorch_cpu.so.</param>
/// <param name="Version">The version as the distributor writes it, such as 2.10.0+cu128.</param>
/// <param name="Cuda">The version of CUDA that this libtorch was built for. Null if it supports only CPUs.</param>
/// <param name="IsOwn">True if this libtorch is part of the DivCo installation.</param>
public sealed partial record TorchInstallation(string Folder, string Version, Version? Cuda, bool IsOwn)
{
    /// <summary>The environment variable for a folder with another libtorch.</summary>
    public const string Variable = "DIVCO_LIBTORCH";

    /// <summary>The versions of PyTorch that this build takes, for messages.</summary>
    public const string Supported = "2.10 to 2.12";

    private const string Main = "libtorch_cpu.so";
    private const string Advice = "run 'divco install-torch', which installs PyTorch 2.10 only for divco";
    private const string FindTorchCode =
        "import sys; sys.path[:] = filter(None, sys.path); "
        + "import importlib.util as u; s = u.find_spec('torch'); print(s.submodule_search_locations[0] if s else '')";
    private const int BindNow = 2;

    // TorchSharp's native library was compiled with the headers of this version.
    private static readonly Version _builtFor = new(2, 10);

    // The classes in DivCo.Tasks/Torch rely on internals of libtorch. CONTRIBUTING.md says what to compare before you raise this.
    private static readonly Version _newest = new(2, 12);
    private static readonly TimeSpan _pythonTimeout = TimeSpan.FromSeconds(20);

    // The libraries of libtorch, in the order in which to load them. Each depends on earlier ones, which the linker finds by name once they are
    // loaded.
    private static readonly string[] _libraries =
    [
        "libc10.so",
        Main,
        "libc10_cuda.so",
        "libtorch_cuda.so",
        "libtorch.so",
    ];
    private static readonly string[] _subfolders = ["", "lib", "torch/lib", "libtorch/lib"];

    // NVIDIA's compilers, which cuDNN and cuSPARSE open by name during a computation. Wheels store them in folders that the linker doesn't search.
    private static readonly string[] _compilers = ["nvJitLink", "nvrtc-builtins", "nvrtc"];

    private static readonly Lazy<TorchInstallation> _found = new(() =>
        Find(Environment.GetEnvironmentVariable(Variable), Path.Combine(AppContext.BaseDirectory, "libtorch"))
    );

    /// <summary>The libtorch that this process uses or will use. Reading this property doesn't load it.</summary>
    /// <exception cref="TorchUnusableException">No suitable libtorch was found.</exception>
    public static TorchInstallation Current => _found.Value;

    /// <summary>True if the user has chosen a libtorch with <see cref="Variable"/>.</summary>
    public static bool IsNamed => !string.IsNullOrEmpty(Environment.GetEnvironmentVariable(Variable));

    /// <summary>The link to the libtorch that <c>divco install-torch</c> has installed for this user.</summary>
    public static string PrivateFolder =>
        Path.Combine(
            Environment.GetFolderPath(
                Environment.SpecialFolder.LocalApplicationData,
                Environment.SpecialFolderOption.DoNotVerify
            ),
            "divco/torch-2.10/installed"
        );

    /// <summary>
    /// The C++ library that conda installs with libtorch. Null for other installations. It must be preloaded, because .NET would load the system's
    /// library first, which may be too old.
    /// </summary>
    internal string? CppLibrary => Directory.EnumerateFiles(Folder, "libstdc++.so.6").FirstOrDefault();

    /// <summary>Returns why there is no <see cref="Current"/> libtorch, and what to do. Null if there is one.</summary>
    public static string? FindProblem()
    {
        try
        {
            _ = Current;
            return null;
        }
        catch (TorchUnusableException e)
        {
            return e.Message;
        }
    }

    /// <param name="named">The value of <see cref="Variable"/>. Null or empty if it isn't set.</param>
    /// <param name="own">The folder in which the DivCo installation would have its own libtorch. The folder doesn't have to exist.</param>
    internal static TorchInstallation Find(string? named, string own)
    {
        if (named is { Length: > 0 })
        {
            return Describe(
                FindLibraryFolder(named)
                    ?? throw new TorchUnusableException(
                        $"{Variable}={named}: there is no {Main} in it, in lib or in torch/lib; use the folder that python3 -c 'import torch; print(torch.__path__[0])' prints"
                    ),
                isOwn: false
            );
        }

        return File.Exists(Path.Combine(own, Main))
            ? Describe(own, isOwn: true)
            : Describe(
                FindLibraryFolder(PrivateFolder)
                    ?? FindPyTorch()
                    ?? throw new TorchUnusableException(
                        $"no libtorch was found; {Advice}, or set {Variable} to the folder that contains libtorch"
                    ),
                isOwn: false
            );
    }

    /// <summary>
    /// Returns the paths of NVIDIA's compilers, by library name, in the order in which to load them. cuDNN finds a compiler only if it's already
    /// loaded. Without the compilers, some convolutions have no kernel. A path is null if the library isn't installed. The list is empty if this
    /// libtorch supports only CPUs.
    /// </summary>
    internal IReadOnlyList<(string Name, string? Path)> Compilers()
    {
        if (Cuda is null)
        {
            return [];
        }

        // A PyTorch wheel has its libraries in torch/lib, and NVIDIA's in nvidia/*/lib next to torch. A libtorch archive has all of them in one
        // folder.
        var wheels = Path.Combine(Folder, "../../nvidia");
        string[] folders =
        [
            Folder,
            .. Directory.Exists(wheels)
                ? Directory
                    .EnumerateDirectories(wheels)
                    .Order(StringComparer.Ordinal)
                    .Select(wheel => Path.Combine(wheel, "lib"))
                    .Where(Directory.Exists)
                : [],
        ];
        return
        [
            .. _compilers.Select(name =>
                (
                    $"lib{name}.so.{Cuda.Major}",
                    folders
                        .SelectMany(folder => Directory.EnumerateFiles(folder).Order(StringComparer.Ordinal))
                        .FirstOrDefault(file => IsLibrary(file, name, Cuda.Major))
                )
            ),
        ];
    }

    /// <summary>Returns a sentence for each missing library that some GPU kernels need, with the command that installs it.</summary>
    public IEnumerable<string> MissingLibraries()
    {
        // An archive of libtorch contains everything that it needs, partly linked into other libraries.
        if (Directory.EnumerateFiles(Folder).Any(file => IsLibrary(file, "cudnn")))
        {
            return [];
        }

        // Up to CUDA 12, the names of NVIDIA's packages contain the version.
        var suffix = Cuda?.Major <= 12 ? $"-cu{Cuda.Major}" : "";
        return Compilers()
            .Where(library => library.Path is null)
            .Select(library =>
            {
                var package = library.Name.Contains("nvrtc", StringComparison.Ordinal) ? "cuda-nvrtc" : "nvjitlink";
                return $"{library.Name} is missing for {this}, and some convolutions need it: pip install nvidia-{package}{suffix}";
            });
    }

    /// <summary>
    /// Returns true if a file is the named library. Some distributions of libtorch rename libraries: they add eight digits of the file's hash, or
    /// omit the version.
    /// </summary>
    /// <param name="major">The major version. Null for any.</param>
    internal static bool IsLibrary(string path, string name, int? major = null)
    {
        var library = LibraryPattern().Match(Path.GetFileName(path));
        var version = library.Groups["major"].Value;
        return library.Success
            && library.Groups["name"].Value == name
            && (major is null || version.Length == 0 || version == $"{major}");
    }

    /// <summary>Loads libtorch, and checks that it has all functions that this build calls.</summary>
    /// <exception cref="TorchUnusableException">This libtorch can't be used.</exception>
    internal void Load()
    {
        var compilers = Compilers().Select(compiler => compiler.Path).OfType<string>();
        var libraries = _libraries.Select(name => Path.Combine(Folder, name)).Where(File.Exists);
        foreach (var library in compilers.Concat(libraries))
        {
            try
            {
                _ = NativeLibrary.Load(library);
            }
            catch (DllNotFoundException e)
            {
                throw new TorchUnusableException($"{this} cannot be loaded on this machine: {FirstLine(e.Message)}");
            }
        }

        CheckFunctions();
    }

    /// <summary>
    /// Checks that libtorch has the functions that TorchSharp's library calls. Without this check, the first call of a missing function would end the
    /// process in the middle of a training.
    /// </summary>
    private void CheckFunctions()
    {
        var binding = Path.Combine(AppContext.BaseDirectory, "libLibTorchSharp.so");
        if (!IsOwn && File.Exists(binding) && Open(binding, BindNow) == 0)
        {
            var failure = Marshal.PtrToStringUTF8(LastError());
            throw new TorchUnusableException($"{this} doesn't work with this build: {failure}; {Advice}");
        }
    }

    /// <summary>
    /// Returns the versions of NVIDIA's libraries in this process. Their kernels affect the last bits of results, and a PyTorch wheel uses whichever
    /// versions are installed.
    /// </summary>
    internal static unsafe string KernelLibraries()
    {
        var loaded = File.ReadLines("/proc/self/maps")
            .Select(line => line[(line.LastIndexOf(' ') + 1)..])
            .Where(path => path.StartsWith('/'))
            .ToHashSet();
        return $"cudnn {Number("cudnn", "cudnnGetVersion")}; cublas {Number("cublasLt", "cublasLtGetVersion")}";

        string Number(string library, string name) =>
            loaded.FirstOrDefault(path => IsLibrary(path, library)) is { } path
            && NativeLibrary.TryGetExport(NativeLibrary.Load(path), name, out var function)
                ? $"{((delegate* unmanaged<nuint>)function)()}"
                : "unknown";
    }

    public override string ToString() => $"libtorch {Version} in {Folder}";

    private static TorchInstallation Describe(string folder, bool isOwn)
    {
        // conda's torch/lib has links to the environment's lib. The libraries find their dependencies only from there.
        if (
            File.ResolveLinkTarget(Path.Combine(folder, Main), returnFinalTarget: false)
                is FileInfo { DirectoryName: { } above }
            && Path.GetFullPath(folder).StartsWith($"{above}/", StringComparison.Ordinal)
        )
        {
            folder = above;
        }

        // A PyTorch wheel has version.py in the folder above lib. A libtorch archive has build-version in that folder. The DivCo installation has
        // build-version next to the libraries.
        var text = ((string[])["build-version", "../build-version", "../version.py"])
            .Select(name => Path.Combine(folder, name))
            .Where(File.Exists)
            .Select(File.ReadAllText)
            .FirstOrDefault()
            ?? FindCondaVersion(folder);
        var (version, cuda) = text is null ? ("unknown", null) : Parse(text);
        var hasCuda = File.Exists(Path.Combine(folder, "libtorch_cuda.so"));
        var found = new TorchInstallation(
            Path.GetFullPath(folder),
            version,
            hasCuda ? cuda ?? new Version(12, 0) : null,
            isOwn
        );
        var number = Number(version);
        return number >= _builtFor && number <= _newest
            ? found
            : throw new TorchUnusableException($"can't use {found}: this build needs {Supported}; {Advice}");
    }

    /// <summary>
    /// Returns the version and the build of conda's package, such as 2.10.0+cpu_mkl_h7058990_103. Builds of one version can compute different bits.
    /// Null if the folder isn't the lib of a conda environment.
    /// </summary>
    private static string? FindCondaVersion(string folder)
    {
        var records = new DirectoryInfo(Path.Combine(folder, "../conda-meta"));
        var record = records.Exists ? records.EnumerateFiles("libtorch-*.json").FirstOrDefault() : null;
        return Path.GetFileNameWithoutExtension(record?.Name)?["libtorch-".Length..].Replace('-', '+');
    }

    /// <summary>Returns the versions of libtorch and CUDA from the text of a build-version or version.py file.</summary>
    internal static (string Version, Version? Cuda) Parse(string text)
    {
        var version = VersionPattern().Match(text);
        var cuda = CudaPattern().Match(text);
        return (
            version.Success ? version.Value : "unknown",
            ParseCuda(cuda.Success ? cuda : LocalCudaPattern().Match(version.Value))
        );

        static Version? ParseCuda(Match found) =>
            found.Success ? new($"{found.Groups["major"]}.{found.Groups["minor"]}") : null;
    }

    /// <summary>Returns the first two numbers. An unknown version counts as a right one. If it isn't, <see cref="CheckFunctions"/> refuses it.</summary>
    private static Version Number(string version) =>
        NumberPattern().Match(version) is { Success: true } number ? System.Version.Parse(number.Value) : _builtFor;

    private static string? FindLibraryFolder(string folder) =>
        _subfolders
            .Select(below => Path.Combine(folder, below))
            .FirstOrDefault(path => File.Exists(Path.Combine(path, Main)));

    /// <summary>Returns the library folder of the PyTorch that python3 would import. Null if there is none.</summary>
    private static string? FindPyTorch()
    {
        try
        {
            var start = new ProcessStartInfo(Programs.Locate("python3"), ["-c", FindTorchCode])
            {
                Environment = { [Programs.SafePathVariable] = "1" },
                RedirectStandardOutput = true,
                RedirectStandardError = true,
            };
            var package = Process.RunAndCaptureText(start, _pythonTimeout).StandardOutput.Trim();
            return package.Length > 0 ? FindLibraryFolder(package) : null;
        }
        catch (Exception e) when (e is Win32Exception or TimeoutException)
        {
            return null; // Python isn't installed, or hangs
        }
    }

    private static string FirstLine(string text) =>
        text.Split('\n')
            .Select(line => line.Trim())
            .FirstOrDefault(line => line.Contains(": ", StringComparison.Ordinal))
        ?? text;

    [GeneratedRegex(@"[0-9]+\.[0-9]+(\.[0-9]+)?[0-9A-Za-z.+_]*")]
    private static partial Regex VersionPattern();

    [GeneratedRegex(
        @"^cuda\b[^=\n]*=\s*'(?<major>[0-9]+)\.(?<minor>[0-9]+)'|-cuda-(?<major>[0-9]+)\.(?<minor>[0-9]+)-",
        RegexOptions.Multiline
    )]
    private static partial Regex CudaPattern();

    [GeneratedRegex(@"\+cu(?:da)?(?<major>[0-9]{2})(?<minor>[0-9])(?![0-9])")]
    private static partial Regex LocalCudaPattern();

    [GeneratedRegex(@"\Alib(?<name>[A-Za-z][A-Za-z-]*?)(-[0-9a-f]{8})?\.so(\.(?<major>[0-9]+)[0-9.]*)?\z")]
    private static partial Regex LibraryPattern();

    [GeneratedRegex(@"\A[0-9]+\.[0-9]+")]
    private static partial Regex NumberPattern();

    [LibraryImport("libc", EntryPoint = "dlopen", StringMarshalling = StringMarshalling.Utf8)]
    private static partial nint Open(string path, int flags);

    [LibraryImport("libc", EntryPoint = "dlerror")]
    private static partial nint LastError();
}
