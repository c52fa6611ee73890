using System;
using System.Collections.Generic;
using System.IO;
using System.Linq;
using System.Text;
using Microsoft.Build.Framework;
using Microsoft.Build.Utilities;

/// <summary>
/// Build task that takes the stem and the first three stages out of Microsoft's ResNet18.onnx. It folds each batch norm into its convolution. The
/// result has the weights [outputs, inputs, height, width] and then the biases of each convolution, as little-endian float32, in the graph's order.
/// </summary>
public class ExtractResNet18 : Task
{
    private const int Convolutions = 15;
    private const double Epsilon = 1e-5;

    // Field numbers of onnx.proto.
    private const int ModelGraph = 7;
    private const int GraphNode = 1;
    private const int GraphInitializer = 5;
    private const int NodeInput = 1;
    private const int NodeOperator = 4;
    private const int TensorFloats = 4;
    private const int TensorName = 8;

    [Required]
    public string Source { get; set; }

    [Required]
    public string Destination { get; set; }

    public override bool Execute()
    {
        var graph = Parse(Parse(File.ReadAllBytes(Source))[ModelGraph].Single());
        var tensors = graph[GraphInitializer].Select(Parse).ToDictionary(one => ToText(one[TensorName].Single()));
        var nodes = graph[GraphNode].Select(Parse).ToLookup(node => ToText(node[NodeOperator].Single()));
        string unfinished = Destination + ".tmp";
        Directory.CreateDirectory(Path.GetDirectoryName(Destination));
        using (var output = new BinaryWriter(File.Create(unfinished)))
        {
            for (int i = 0; i < Convolutions; i++)
            {
                var norm = ReadParameters("BatchNormalization", i);
                WriteFolded(output, ReadParameters("Conv", i)[0], norm[0], norm[1], norm[2], norm[3]);
            }
        }

        File.Delete(Destination);
        File.Move(unfinished, Destination);
        return true;

        List<float[]> ReadParameters(string kind, int number)
        {
            var names = nodes[kind].ElementAt(number)[NodeInput].Skip(1).Select(ToText);
            return names.Select(name => ToFloats(tensors[name][TensorFloats].Single())).ToList();
        }
    }

    private static void WriteFolded(
        BinaryWriter output,
        float[] weights,
        float[] scales,
        float[] shifts,
        float[] means,
        float[] variances
    )
    {
        double[] factors = scales.Zip(variances, (scale, variance) => scale / Math.Sqrt(variance + Epsilon)).ToArray();
        int perOutput = weights.Length / factors.Length;
        for (int i = 0; i < weights.Length; i++)
        {
            output.Write((float)(weights[i] * factors[i / perOutput]));
        }

        for (int i = 0; i < factors.Length; i++)
        {
            output.Write((float)(shifts[i] - (means[i] * factors[i])));
        }
    }

    /// <summary>Returns the fields of a protobuf message that have a length, by their numbers. The others must be integers, and are skipped.</summary>
    private static ILookup<int, byte[]> Parse(byte[] message)
    {
        const int HasLength = 2;
        var fields = new List<KeyValuePair<int, byte[]>>();
        var reader = new BinaryReader(new MemoryStream(message));
        while (reader.BaseStream.Position < message.Length)
        {
            long tag = ReadInteger(reader);
            long value = ReadInteger(reader);
            if ((tag & 7) == HasLength)
            {
                fields.Add(new KeyValuePair<int, byte[]>((int)(tag >> 3), reader.ReadBytes((int)value)));
            }
        }

        return fields.ToLookup(field => field.Key, field => field.Value);
    }

    private static long ReadInteger(BinaryReader reader)
    {
        long first = reader.ReadByte();
        return first < 128 ? first : (first & 127) | (ReadInteger(reader) << 7);
    }

    private static string ToText(byte[] bytes) => Encoding.UTF8.GetString(bytes);

    private static float[] ToFloats(byte[] bytes)
    {
        var values = new float[bytes.Length / sizeof(float)];
        Buffer.BlockCopy(bytes, 0, values, 0, bytes.Length);
        return values;
    }
}
