using System.IO.Compression;
using System.Runtime.InteropServices;
using System.Text.Json;
using DivCo.Training.Torch;
using static DivCo.Training.Tasks.Exported.ExportedNetworkException;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Exported;

/// <summary>
/// A network saved by <c>torch.export.save</c>: its graph as JSON, and its tensors. The file isn't trusted: this class never reads pickled data, and
/// it compares sizes with the data in the file before it allocates memory.
/// </summary>
internal sealed class ExportedArchive
{
    /// <summary>Maximum size in bytes of the file, and of everything unpacked from it.</summary>
    public const long MaxBytes = 512L << 20;

    private const long MaxJsonBytes = 64L << 20;
    private const int Schema = 8;
    private const string Remedy =
        "save the network with torch.export.save of PyTorch 2.10 or newer, as docs/networks.md shows";

    private readonly Dictionary<string, ZipArchiveEntry> _entries;
    private long _unread = MaxBytes;

    private ExportedArchive(ZipArchive zip)
    {
        if (zip.Entries.Sum(entry => Math.Min(entry.Length, MaxBytes + 1)) > MaxBytes)
        {
            throw new ExportedNetworkException($"it unpacks to more than the allowed {MaxBytes >> 20} MiB");
        }

        // All entries are in one folder, which is named after the original file.
        _entries = zip
            .Entries.GroupBy(entry => entry.FullName[(entry.FullName.IndexOf('/', StringComparison.Ordinal) + 1)..])
            .ToDictionary(group => group.Key, group => group.First());
        var model = _entries
            .Keys.Where(name =>
                name.StartsWith("models/", StringComparison.Ordinal) && name.EndsWith(".json", StringComparison.Ordinal)
            )
            .ToArray();
        if (model.Length != 1)
        {
            throw new ExportedNetworkException(
                model.Length > 1 ? $"it holds {model.Length} networks; save each to a separate file"
                : _entries.Keys.Any(name => name.EndsWith("data.pkl", StringComparison.Ordinal))
                    ? $"it was written by torch.save or torch.jit.save, not by torch.export.save; {Remedy}"
                : _entries.ContainsKey("serialized_exported_program.json")
                || zip.Entries.Any(entry => entry.FullName == "serialized_exported_program.json")
                    ? $"it was exported by an older version of PyTorch; {Remedy}"
                : $"it is a ZIP archive without an exported network; {Remedy}"
            );
        }

        Program = Json<ExportedProgram>(model[0]);
        if (Program.SchemaVersion.Major != Schema)
        {
            throw new ExportedNetworkException(
                $"it uses version {Program.SchemaVersion.Major} of PyTorch's export schema, but this release reads version {Schema}; {Remedy}"
            );
        }

        var name = Path.GetFileNameWithoutExtension(model[0]);
        Tensors = Read($"data/weights/{name}_weights_config.json", "data/weights/");
        Constants = Read($"data/constants/{name}_constants_config.json", "data/constants/");
    }

    public ExportedProgram Program { get; }

    /// <summary>Parameters and buffers by their names in the module.</summary>
    public IReadOnlyDictionary<string, ExportedTensor> Tensors { get; }

    /// <summary>Tensors that the module holds as plain attributes, neither parameters nor buffers.</summary>
    public IReadOnlyDictionary<string, ExportedTensor> Constants { get; }

    /// <summary>Names of the files with the values of trained parameters. Checkpoints store a copy of the archive without these values.</summary>
    public IReadOnlySet<string> ParameterFiles =>
        Tensors.Values.Where(tensor => tensor.IsTrained).Select(tensor => tensor.Location.Split(' ')[0]).ToHashSet();

    /// <summary>Reads an archive.</summary>
    /// <exception cref="ExportedNetworkException">The file can't be read. The message says why and what to do.</exception>
    public static ExportedArchive Read(Stream file)
    {
        if (file.Length > MaxBytes)
        {
            throw new ExportedNetworkException(
                $"its size is {file.Length >> 20} MiB, but at most {MaxBytes >> 20} MiB are allowed"
            );
        }

        try
        {
            using var zip = new ZipArchive(file, ZipArchiveMode.Read, leaveOpen: true);
            return new ExportedArchive(zip);
        }
        catch (InvalidDataException e)
        {
            throw new ExportedNetworkException(
                $"it isn't a ZIP archive, or it's damaged ({e.Message.TrimEnd('.')}); {Remedy}",
                e
            );
        }
        catch (JsonException e)
        {
            throw new ExportedNetworkException(
                $"its description of the network is invalid (at {e.Path ?? "the beginning"}); {Remedy}",
                e
            );
        }
    }

    private Dictionary<string, ExportedTensor> Read(string index, string folder) =>
        _entries.ContainsKey(index)
            ? Json<TensorIndex>(index)
                .Config.ToDictionary(stored => stored.Key, stored => Read(stored.Key, stored.Value, folder))
            : [];

    private ExportedTensor Read(string name, StoredTensor stored, string folder)
    {
        if (stored.UsePickle)
        {
            throw new ExportedNetworkException(
                $"its tensor {Quote(name)} is stored as a Python object, which is never read, for security reasons; make it a plain tensor"
            );
        }

        var (shape, strides, offset) = (
            Fixed(stored.TensorMeta.Sizes, name),
            Fixed(stored.TensorMeta.Strides, name),
            Fixed([stored.TensorMeta.StorageOffset], name)[0]
        );
        var (type, bytes) = TypeOf(stored.TensorMeta.Dtype, name);
        if (!_entries.TryGetValue(folder + stored.PathName, out var storage))
        {
            throw new ExportedNetworkException($"it is incomplete: the values of {Quote(name)} are missing; {Remedy}");
        }

        // Count the elements from the last axis to the first, and stop before the product can overflow.
        var elements = 1L;
        for (var axis = shape.Length - 1; axis >= 0 && elements <= storage.Length; axis--)
        {
            if (axis >= strides.Length || (strides[axis] != elements && shape[axis] != 1))
            {
                throw new ExportedNetworkException(
                    $"its tensor {Quote(name)} isn't contiguous in memory; replace it with tensor.contiguous() before the export"
                );
            }

            elements = shape[axis] > storage.Length ? long.MaxValue : elements * shape[axis];
        }

        if (
            elements == 0
            || elements > storage.Length
            || offset > storage.Length
            || (offset + elements) * bytes > storage.Length
        )
        {
            throw new ExportedNetworkException(
                $"its tensor {Quote(name)} should have the shape [{string.Join(", ", shape)}], but its file has {storage.Length} bytes; {Remedy}"
            );
        }

        var values = Bytes(storage, MaxBytes).AsMemory((int)offset * bytes, (int)elements * bytes);
        return new ExportedTensor(type, shape, values, stored.TensorMeta.RequiresGrad, $"{stored.PathName} {offset}");
    }

    /// <summary>
    /// Returns the element type for its number in the schema, which is libtorch's number plus 1. Only types of parameters and counters are allowed.
    /// </summary>
    private static (ScalarType Type, int Bytes) TypeOf(int number, string name) =>
        (ScalarType)(number - 1) switch
        {
            ScalarType.Float32 => (ScalarType.Float32, sizeof(float)),
            ScalarType.Int64 => (ScalarType.Int64, sizeof(long)),
            ScalarType.Int32 => (ScalarType.Int32, sizeof(int)),
            ScalarType.Byte => (ScalarType.Byte, sizeof(byte)),
            ScalarType.Bool => (ScalarType.Bool, sizeof(bool)),
            var other => throw new ExportedNetworkException(
                $"its tensor {Quote(name)} has the unsupported type {other}; use float32 (module.float()), or int64 for counters"
            ),
        };

    private static long[] Fixed(IReadOnlyList<SymbolicInt> sizes, string name) =>
        [
            .. sizes.Select(size =>
                size.AsInt is { } value and >= 0
                    ? value
                    : throw new ExportedNetworkException($"its tensor {Quote(name)} has no fixed shape; {Remedy}")
            ),
        ];

    private T Json<T>(string name) =>
        JsonSerializer.Deserialize<T>(Bytes(_entries[name], MaxJsonBytes), ExportedProgram.Json)
        ?? throw new JsonException("null");

    private byte[] Bytes(ZipArchiveEntry entry, long limit)
    {
        _unread -= entry.Length;
        if (entry.Length > limit || _unread < 0)
        {
            throw new ExportedNetworkException(
                $"it unpacks to more than the allowed {limit >> 20} MiB at {Quote(entry.FullName)}"
            );
        }

        var bytes = new byte[entry.Length];
        using var stream = entry.Open();
        return stream.ReadAtLeast(bytes, bytes.Length, throwOnEndOfStream: false) == bytes.Length
            ? bytes
            : throw new ExportedNetworkException($"it is incomplete: {Quote(entry.FullName)} ends early; {Remedy}");
    }
}

/// <summary>A tensor in an archive.</summary>
/// <param name="Values">The elements in row-major order, little-endian.</param>
/// <param name="IsTrained">True if the tensor requires gradients.</param>
/// <param name="Location">File and offset of the data. Two tensors with the same location are the same tensor.</param>
internal sealed record ExportedTensor(
    ScalarType Type,
    long[] Shape,
    ReadOnlyMemory<byte> Values,
    bool IsTrained,
    string Location
)
{
    public ReadOnlySpan<float> Floats => MemoryMarshal.Cast<byte, float>(Values.Span);

    /// <summary>Creates a new tensor with these values.</summary>
    public Tensor ToTensor(ComputeDevice device) =>
        Type == ScalarType.Float32 ? device.From(Floats, Shape) : device.From<long>(Numbers, Shape).to(Type);

    /// <summary>Returns the values as float32. Integers are converted.</summary>
    public float[] ToFloats() =>
        Type == ScalarType.Float32 ? Floats.ToArray() : Array.ConvertAll(Numbers, number => (float)number);

    private long[] Numbers =>
        Type switch
        {
            ScalarType.Int64 => MemoryMarshal.Cast<byte, long>(Values.Span).ToArray(),
            ScalarType.Int32 => Array.ConvertAll(MemoryMarshal.Cast<byte, int>(Values.Span).ToArray(), number =>
                (long)number
            ),
            _ => Array.ConvertAll(Values.ToArray(), number => (long)number),
        };
}
