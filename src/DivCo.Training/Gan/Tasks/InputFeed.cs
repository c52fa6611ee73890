using System.Collections.Concurrent;
using System.Diagnostics;
using System.Runtime.InteropServices;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Gan;

/// <summary>
/// Source of all inputs that depend only on the number of the step: images, labels, latents, noise and learning rates. With a GPU, background threads
/// prepare the next step's inputs during the current one. On a CPU, these threads would take cores away from the training, so inputs are created when
/// they are needed.
/// </summary>
/// <param name="device">Device that receives the inputs.</param>
internal sealed class InputFeed(ComputeDevice device) : IDisposable
{
    private const int CoresForEach = 4,
        MostThreads = 8;
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(10);

    private readonly Dictionary<(int Step, object Name), Input> _inputs = [];
    private readonly Dictionary<object, DeviceCopy> _onDevice = [];
    private readonly BlockingCollection<Input> _ahead = [];
    private Thread[] _threads = [];
    private int _step;

    /// <summary>Total time that steps waited for their inputs.</summary>
    public TimeSpan Waited { get; private set; }

    public int Step => _step;

    /// <summary>Starts a step, and discards all inputs except those of this step and the next.</summary>
    public void Begin(int step)
    {
        _step = step;
        foreach (
            var (key, input) in _inputs.Where(entry => entry.Key.Step != step && entry.Key.Step != step + 1).ToArray()
        )
        {
            _inputs.Remove(key);
            input.Dispose();
        }
    }

    /// <summary>
    /// Copies the inputs of the current step to the device. Every step reuses the same device memory, so every step runs the same kernels on the same
    /// addresses. The first step doesn't know yet which inputs it needs, so it copies each one when a shard asks for it.
    /// </summary>
    public void CopyToDevice()
    {
        var began = Stopwatch.GetTimestamp();
        foreach (var (name, copy) in _onDevice)
        {
            _ = Fetch(name, copy.Fill);
        }

        Waited += Stopwatch.GetElapsedTime(began);
    }

    /// <summary>Stops preparing the inputs that earlier steps have asked for, and frees their device memory. No CUDA graph may use it any more.</summary>
    public void Forget()
    {
        foreach (var tensor in _onDevice.Values.SelectMany(copy => copy.Memories).SelectMany(tensors => tensors))
        {
            tensor.Dispose();
        }

        _onDevice.Clear();
    }

    /// <summary>Returns inputs of the current step on the device. Callers must not change them.</summary>
    /// <param name="name">Identifies the inputs. The same inputs must have the same name in every step.</param>
    /// <param name="fill">Creates the inputs of a given step in host memory. Called by several threads at once.</param>
    public Tensor[] GetOrCreate(object name, Func<int, Tensor[]> fill)
    {
        var began = Stopwatch.GetTimestamp();
        var inputs = device.KeepsInputs
            ? Array.ConvertAll(Fetch(name, fill).Tensors, tensor => tensor.detach())
            : fill(_step);
        Waited += Stopwatch.GetElapsedTime(began);
        return inputs;
    }

    /// <summary>Like <see cref="Forget"/>, but also discards the inputs that are already prepared.</summary>
    public void Clear()
    {
        foreach (var input in _inputs.Values)
        {
            input.Dispose(); // Threads skip disposed inputs that are still in the queue.
        }

        _inputs.Clear();
        Forget();
    }

    public void Dispose()
    {
        _ahead.CompleteAdding();
        Clear();
        if (Array.TrueForAll(_threads, thread => thread.Join(_timeout)))
        {
            _ahead.Dispose();
        }
    }

    /// <summary>
    /// Returns inputs of the current step, in the device memory that is reserved for their name. If this memory still holds the inputs of an earlier
    /// step, copies the new inputs there first.
    /// </summary>
    private DeviceCopy Fetch(object name, Func<int, Tensor[]> fill)
    {
        if (_threads.Length == 0)
        {
            _threads =
            [
                .. Enumerable
                    .Range(0, Math.Clamp(Environment.ProcessorCount / CoresForEach, 1, MostThreads))
                    .Select(_ => new Thread(FillAhead) { Name = "inputs", IsBackground = true }),
            ];
            Array.ForEach(_threads, thread => thread.Start());
        }

        if (!_onDevice.TryGetValue(name, out var copy))
        {
            copy = new DeviceCopy(fill);
            _onDevice.Add(name, copy);
        }

        if (copy.Step != _step)
        {
            var filled = InputOf(_step).Fill();
            _ahead.Add(InputOf(_step + 1));
            copy.Tensors = Send(filled, copy.Memories);
            copy.Step = _step;
        }

        return copy;

        Input InputOf(int step)
        {
            if (!_inputs.TryGetValue((step, name), out var input))
            {
                input = new Input(device, () => fill(step));
                _inputs.Add((step, name), input);
            }

            return input;
        }
    }

    /// <summary>
    /// Copies inputs to the device without waiting for the copy. Inputs of the same shapes always go to the same memory, where a CUDA graph expects
    /// them.
    /// </summary>
    /// <param name="memories">The device tensors that earlier steps used. Gets new ones if none have the right shapes.</param>
    private Tensor[] Send(Tensor[] filled, List<Tensor[]> memories)
    {
        using var _ = no_grad();
        var kept = memories.Find(tensors =>
            tensors.Length == filled.Length
            && tensors.Zip(filled).All(pair => pair.First.shape.SequenceEqual(pair.Second.shape))
        );
        if (kept is null)
        {
            kept = Array.ConvertAll(filled, tensor =>
                device.Empty(tensor.shape, tensor.dtype).DetachFromDisposeScope()
            );
            memories.Add(kept);
        }

        try
        {
            foreach (var (to, from) in kept.Zip(filled))
            {
                LibTorch.Copy(from, to);
            }
        }
        catch (ExternalException)
        {
            device.ThrowIfLost();
            throw;
        }

        return kept;
    }

    private void FillAhead()
    {
        foreach (var input in _ahead.GetConsumingEnumerable())
        {
            try
            {
                _ = input.Fill();
            }
            catch (Exception)
            {
                // The step that needs these inputs hits the same error and reports it.
            }
        }
    }

    /// <summary>The device memory that is reserved for the inputs with one name. Every step reuses it.</summary>
    /// <param name="fill">Creates the inputs of a given step in host memory.</param>
    private sealed class DeviceCopy(Func<int, Tensor[]> fill)
    {
        public Func<int, Tensor[]> Fill => fill;

        /// <summary>One set of tensors for each kind of step in which the inputs have other shapes.</summary>
        public List<Tensor[]> Memories { get; } = [];

        public Tensor[] Tensors { get; set; } = [];

        /// <summary>The step that the tensors belong to.</summary>
        public int Step { get; set; } = -1;
    }

    /// <summary>The inputs with one name for one step, in host memory. The first thread that needs these inputs creates them.</summary>
    private sealed class Input(ComputeDevice device, Func<Tensor[]> fill) : IDisposable
    {
        private readonly Lock _gate = new();
        private Tensor[]? _tensors;
        private bool _isForgotten;

        /// <summary>Returns the tensors. Empty if they were disposed.</summary>
        public Tensor[] Fill()
        {
            lock (_gate)
            {
                if (_isForgotten)
                {
                    return [];
                }

                if (_tensors is null)
                {
                    using var scope = NewDisposeScope();
                    _tensors = Array.ConvertAll(fill(), tensor => device.Pin(tensor).DetachFromDisposeScope());
                }

                return _tensors;
            }
        }

        public void Dispose()
        {
            lock (_gate)
            {
                _isForgotten = true;
                Array.ForEach(_tensors ?? [], tensor => tensor.Dispose());
                _tensors = null;
            }
        }
    }
}
