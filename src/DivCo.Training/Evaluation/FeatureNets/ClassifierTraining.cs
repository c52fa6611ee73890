using DivCo.Training.Config;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Torch;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>
/// Trains classifiers. The same seed gives the same weights, bit for bit, on devices of the same hardware class (same device model and libtorch
/// version).
/// </summary>
internal static class ClassifierTraining
{
    private const int BatchSize = 64;
    private const double LearntLoss = 0.02;
    private const int MaxPasses = 20;
    private const int TestRows = 200;

    private static readonly OptimizerConfig _optimizer = new()
    {
        LearningRate = 2e-3,
        Beta1 = 0.9,
        Beta2 = 0.999,
        WeightDecay = 0,
        Schedule = LearningRateSchedule.Constant,
    };

    /// <summary>Version of the training method. Change it whenever the same data, seed and number of samples would give other weights.</summary>
    public const string Version = "2";

    /// <summary>Default number of samples. It's enough for 90 % accuracy on Fashion-MNIST, and takes two minutes on a CPU thread.</summary>
    public const int Samples = 180_000;

    /// <summary>
    /// Trains a classifier. Stops after the given number of samples, after 20 passes over the data, or after a pass with a mean loss below 0.02.
    /// </summary>
    /// <param name="parameters">Receives the parameters of the network.</param>
    /// <param name="progress">
    /// Saves the state if the training is interrupted. A resumed training gives the same weights as an uninterrupted one. Null to save nothing.
    /// </param>
    public static void Run(
        ClassifierNetwork network,
        FlatTensors parameters,
        ClassifierData data,
        ulong seed,
        int samples,
        CancellationToken abort,
        ClassifierProgress? progress = null
    )
    {
        InitialWeights.Draw(parameters, seed);
        using var adam = new Adam(_optimizer, parameters);
        var order = new PhiloxStream(seed, StreamPurpose.ClassifierOrder);
        var batch = Math.Min(BatchSize, data.Count);
        var perPass = data.Count / batch;
        var steps = Math.Min(samples / batch, MaxPasses * perPass);
        var (step, loss) = progress?.Read(parameters, adam) ?? (0, double.PositiveInfinity);
        var pass = step % perPass == 0 ? [] : Order(step);
        for (; step < steps; step++)
        {
            if (abort.IsCancellationRequested)
            {
                progress?.Write(step, loss, parameters, adam);
                abort.ThrowIfCancellationRequested();
            }

            progress?.Report(step, steps);
            if (step % perPass == 0)
            {
                if (loss / perPass < LearntLoss)
                {
                    break;
                }

                (pass, loss) = (Order(step), 0);
            }

            loss += Step(
                network,
                parameters,
                adam,
                data,
                pass.AsSpan(step % perPass * batch, batch),
                step,
                1 - ((double)step / steps)
            );
        }

        // Save the result, because computing the accuracy can still be interrupted.
        progress?.Write(step, loss, parameters, adam);

        int[] Order(int step) => RandomOrder.Shuffle(data.Count, order, sample: (uint)(step / perPass));
    }

    /// <summary>Returns the share of samples whose class gets the highest logit.</summary>
    public static double Accuracy(
        ClassifierNetwork network,
        FlatTensors parameters,
        ClassifierData data,
        CancellationToken abort
    )
    {
        using var _ = no_grad();
        var right = 0L;
        for (var start = 0; start < data.Count; start += TestRows)
        {
            abort.ThrowIfCancellationRequested();
            using var scope = NewDisposeScope();
            var (images, labels) = Batch(
                data,
                Enumerable.Range(start, Math.Min(TestRows, data.Count - start)).ToArray(),
                parameters.Device
            );
            var logits = parameters.Device.Evaluate(() =>
                ClassifierNetwork.Logits(parameters.Constants, network.Forward(parameters.Constants, images).Features)
            );
            right += ComputeDevice.Read<long>(logits.argmax(1).eq(labels).sum())[0];
        }

        return (double)right / data.Count;
    }

    /// <returns>The mean loss of the batch.</returns>
    private static double Step(
        ClassifierNetwork network,
        FlatTensors parameters,
        Adam adam,
        ClassifierData data,
        ReadOnlySpan<int> indices,
        int step,
        double rate
    )
    {
        using var scope = NewDisposeScope();
        var (images, labels) = Batch(data, indices, parameters.Device);
        var layout = parameters.Layout;
        Tensor[] leaves = [.. layout.Tensors.Select(tensor => parameters.Leaves[tensor.Name])];
        var loss = parameters.Device.Evaluate(() =>
        {
            var features = network.Forward(parameters.Leaves, images).Features;
            var loss = functional.cross_entropy(ClassifierNetwork.Logits(parameters.Leaves, features), labels);
            autograd.backward(loss, inputs: leaves);
            return loss;
        });
        var flat = parameters.Device.Zeros([layout.Length]);
        for (var i = 0; i < leaves.Length; i++)
        {
            flat.narrow(0, layout.Offsets[i], layout.Tensors[i].Length).copy_(leaves[i].grad!.flatten());
            leaves[i].grad = null;
        }

        adam.Step(flat, step + 1, rate);
        return ComputeDevice.Read<float>(loss)[0];
    }

    private static (Tensor Images, Tensor Labels) Batch(
        ClassifierData data,
        ReadOnlySpan<int> indices,
        ComputeDevice device
    )
    {
        var images = new HostTensor<float>([indices.Length, .. data.ImageSize.Shape(data.Channels)]);
        var labels = new HostTensor<long>(indices.Length);
        var values = images.Values;
        var classes = labels.Values;
        for (var i = 0; i < indices.Length; i++)
        {
            data.Copy(indices[i], values.Slice(i * data.ImageLength, data.ImageLength));
            classes[i] = data.Label(indices[i]);
        }

        return (device.Upload(images), device.Upload(labels));
    }
}
